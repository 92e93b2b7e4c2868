// Tests of the console's page in headless Chromium: make browser. They wait for conditions, never for a duration.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import {
  assertLayout, DESKTOP, env, launchBrowser, newPage, PHONE, serve, settle, startWriters, takeLesson, viewline,
} from "./harness.mjs";
import { hundredShards } from "./recordings.mjs";

const directory = mkdtempSync(join(tmpdir(), "viewline-browser-"));
const run = (...args) => promisify(execFile)(viewline, args, { env });
const tests = new Map();
let browser, playground;

before(async () => {
  browser = await launchBrowser();
  playground = await serve("console", "--play");
});

after(async () => {
  await Promise.all([browser?.close(), playground?.stop()]);
  rmSync(directory, { recursive: true });
});

/** Defines a test that gets a page, and `open`, which serves a command and loads its console. Any script error fails it. */
function pageTest(name, body, pageOptions) {
  tests.set(name, async (t) => {
    const { page, errors } = await newPage(browser, pageOptions);
    const open = async (...args) => {
      const server = await serve(...args);
      t.after(server.stop);
      await page.goto(server.url);
      return server;
    };
    try {
      await body(page, open);
    } finally {
      await page.close();
      assert.deepEqual(errors, []);
    }
  });
}

const see = (scope, selector, hasText) => scope.locator(selector, { hasText }).first().waitFor();
const click = (scope, name) => scope.getByRole("button", { name, exact: true }).first().click();
const region = (page, name) => page.getByRole("region", { name, exact: true });
const textOf = async (page, selector) => settle(page).then(() => page.locator(selector).textContent());

/** Visits all screens by keyboard, at both widths. */
async function assertAllLayouts(page) {
  for (const viewport of [PHONE, DESKTOP]) {
    await page.setViewportSize(viewport);
    for (const [i, title] of ["Cluster", "Group", "Transactions", "Keys"].entries()) {
      await page.locator("nav button").first().press(String(i + 1));
      await see(page, 'nav [aria-current="page"]', title);
      await assertLayout(page, `${title} at ${viewport.width} px`);
    }
  }
}

async function command(page, clerk, ...lines) {
  for (const line of lines) {
    await page.getByLabel(`Command for clerk ${clerk}`).fill(line);
    await page.keyboard.press("Enter");
  }
  await settle(page);
}

/** Opens a live console whose stream consists of these lines. */
async function openStream(page, lines) {
  const body = lines.map((line) => `${JSON.stringify(line)}\n`).join("");
  await page.route("**/api/session", (route) => route.fulfill({ json: { source: "live", title: "", version: "1" } }));
  await page.route("**/api/events", (route) => route.fulfill({ body }));
  await page.goto(playground.url);
}

/** Writes a recording of requests to commit, each given as [shard, transaction, fields]. */
function recordCommits(name, commits) {
  const lines = commits.map(([group, txn, fields], time) => {
    const attempt = { txn, number: 1, timestamp: "1" };
    const request = { type: "commit_one_phase", micros: 0, attempt, participants: [group], ...fields };
    request.verdict ??= { status: "committed" };
    return `${JSON.stringify({ kind: "request", time, group, replica: 1, request })}\n`;
  });
  writeFileSync(join(directory, name), lines.join(""));
  return join(directory, name);
}

for (const backend of ["vr", "raft"]) {
  pageTest(`the demo on ${backend} shows aborts and a failover`, async (page, open) => {
    await open("demo", "--console", "--backend", backend);
    await see(page, "h1", "Healthy");
    await page.getByRole("slider", { name: "Contention" }).press("End");
    await see(region(page, "Recent events"), "button", "100% of the transfers");
    await click(page, "Transactions");
    await see(page, ".headline", /T\d+ read account\/\d+, but T\d+ changed it/);
    await page.locator(".cause-arrow.selected").first().waitFor({ state: "attached" });

    await click(page, "Cluster");
    const shard = page.getByRole("group", { name: "Shard 1", exact: true });
    const old = await shard.locator('[data-role="primary"]').getAttribute("data-replica");
    await click(page, `Kill: replica ${old} of shard 1`);
    await shard.locator(`[data-role="crashed"][data-replica="${old}"]`).waitFor();
    await shard.locator(`[data-role="primary"]:not([data-replica="${old}"])`).waitFor();
    await see(region(page, "Nodes"), "tr", "no response");
    await click(shard, "Shard 1");
    await see(page, ".headline", new RegExp(`Replica [^${old}] is the primary of shard 1 in view \\d+Why view`));
    await click(page, "Pause");
    await (backend === "vr" ? assertAllLayouts(page) : assertLayout(page, "Group"));

    await click(page, "Cluster");
    await click(page, `Restart: replica ${old} of shard 1`);
    await see(page, "h1", /^(Healthy|Slow)$/); // with this contention, a busy machine causes long waits
  });
}

pageTest("a cluster shows its nodes, a suspicion and the moves that wait for it", async (page, open) => {
  const node = (name, ...args) => ["start", "--console", "--listen", "127.0.0.1:0", "--dir", join(directory, name), "--zone", name, ...args];
  await open(...node("first"));
  const first = await region(page, "Nodes").locator("code").textContent();
  const admin = (...args) => run(...args, "--coordinators", first);
  const second = await serve(...node("second", "--join", first));
  try {
    await see(region(page, "Nodes"), "tr", "zone second");
    await admin("upgrade", "--moves");
    await admin("plan", "off");
    await admin("shard", "add", "--no-wait");
    await see(region(page, "Moves"), "tr", /1 → 2.*512.*queued/);
  } finally {
    await second.stop();
  }
  await see(region(page, "Nodes"), "tr", /suspect.*zone second/);
  await see(page, ".headline", "has missed its heartbeats");
  await click(page, "Pause");
  await assertAllLayouts(page);
});

pageTest("a recording shows a node that has stopped responding", async (page, open) => {
  const state = { changed: "current", status: "normal", epoch: 0, view: 0, primary: 1, members: [1, 2, 3], op: 0, commit: 0, checkpoint: 0 };
  const events = [1, 2, 3].map((replica) => ({ kind: "replica", time: replica, node: `n${replica}:1`, group: 1, replica, state }));
  events.push({ kind: "fault", time: 9, node: "n3:1", group: 0, fault: { type: "disconnect", text: "Node n3:1 has stopped responding." } });
  const file = join(directory, "lost.jsonl");
  writeFileSync(file, events.map((e) => `${JSON.stringify(e)}\n`).join(""));
  await open("console", file);
  await see(page, "h1", "Degraded");
  await page.locator('[data-role="no response"][data-replica="3"]').waitFor();
});

pageTest("a stalled stream is reported, and a reconnect keeps the page paused", async (page, open) => {
  await page.clock.install();
  const { child } = await open("start", "--console", "--listen", "127.0.0.1:0", "--dir", join(directory, "stalled"));
  await see(page, "h1", "Healthy");
  await click(page, "Pause");
  const notice = page.locator(".notice", { hasText: "connection to the console is lost" });
  child.kill("SIGSTOP");
  try {
    while (await notice.count() === 0) await page.clock.fastForward(10_000);
  } finally {
    child.kill("SIGCONT");
  }
  await notice.waitFor({ state: "detached" });
  await settle(page);
  assert.equal(await page.getByRole("button", { name: "Pause", exact: true }).count(), 0);
});

pageTest("a live store shows keys as text, and a lost connection", async (page, open) => {
  const server = await open("start", "--console", "--listen", "127.0.0.1:0", "--dir", join(directory, "store"));
  const address = await region(page, "Nodes").locator("code").textContent();
  assert.doesNotMatch(page.url(), /secret/);
  assert.equal(await page.getByRole("button", { name: /Kill|Crash/ }).count(), 0);
  await see(region(page, "Recent events"), "button", "is the primary"); // the trace is open
  for (const key of ["<img/src=x/onerror=alert(1)></script>", String.raw`"\xff\xfe"`]) await run("put", "--coordinators", address, "--key-format", "text", key, "1");
  await click(page, "Keys");
  await see(region(page, "Hottest keys"), "code", "<img/src=x/onerror=alert(1)></script>");
  await see(region(page, "Hottest keys"), "code", String.raw`"\xff\xfe"`);
  await click(page, "Transactions");
  await see(region(page, "Latest"), "code", "<img/src");
  assert.equal(await page.locator("img").count(), 0);
  await server.stop();
  await see(page, '[role="alert"]', "keeps retrying");
  await see(region(page, "Latest"), "code", "<img/src");
});

pageTest("32 writers on one key show as a wait for that key", async (page, open) => {
  await open("start", "--console", "--listen", "127.0.0.1:0", "--dir", join(directory, "hot"));
  const key = `("<img/src=x>","${"long".repeat(25)}",7)`;
  const writers = startWriters(await region(page, "Nodes").locator("code").textContent(), key);
  try {
    await see(page, ".headline", /^SlowTransactions wait up to [\d.]+ s for \(.* on shard 1\./);
    await see(page, ".headline code", key);
    await see(region(page, "Longest wait"), ".axis.values", /\d s/);
    await see(region(page, "Nodes"), '[data-label="CPU"]', /\d%/);
    if (process.platform === "linux") await see(region(page, "Nodes"), '[data-label="RSS"]', "MiB");
    await click(page, "Transactions");
    await see(page, ".row.waited", `s for ${key}`);
    await click(page, "Pause");
  } finally {
    await writers.stop();
  }
  await assertAllLayouts(page);
  assert.equal(await page.locator("img").count(), 0);
});

pageTest("the poll and the trace agree on undecided transactions, and an older node lacks sizes", async (page) => {
  const time = 1.8e15;
  const proposed = (txn, ago) => ({
    kind: "entry", time: time - ago, group: 1,
    entry: { applied: false, type: "prepare_txn", attempt: { txn, number: 1, timestamp: "1" } },
  });
  const nodes = [{ address: "a:1", reachable: true, version: "old", memory_bytes: 0, memory_max_bytes: 0 }];
  const point = { time, commits: 0, aborts: 0, mean_wait_micros: 3e6 };
  const summary = { ...point, health: "whole", sentence: "", nodes, groups: [] };
  const lines = [proposed("lost", 9e6), proposed("new", 1000), { kind: "summary", summary, series: [point] }];
  await openStream(page, lines);
  await see(page, ".headline", "SlowTransactions wait up to 3 s for a hot key.");
  await see(region(page, "Nodes"), "tr", "old––––");
  await click(page, "Transactions");
  await see(region(page, "Latest"), ".list", "T2undecidedT1unknown");
  await see(region(page, "Undecided transactions"), "tbody", /^T2[^T]*$/);
});

pageTest("refused calls show as an overload", async (page) => {
  const point = { time: 1.8e15, commits: 0, aborts: 0, refused: 40 };
  const summary = { ...point, health: "whole", sentence: "", nodes: [], groups: [] };
  await openStream(page, [{ kind: "summary", summary, series: [point] }]);
  await see(page, ".headline", "OverloadedUp to 40 calls per second are refused");
  await see(region(page, "Longest wait"), ".hint", "40/s refused");
});

pageTest("a past verdict stays, or is not known", async (page) => {
  const at = (second) => 1.8e15 + second * 1e6;
  const state = { changed: "current", status: "normal", epoch: 0, view: 0, primary: 1, op: 0, commit: 0 };
  const point = (second) => ({ time: at(second), commits: 0, aborts: 0, health: second % 100 < 12 ? "down" : "whole" });
  const nodes = [{ address: "a:1", reachable: false, memory_bytes: 0, memory_max_bytes: 0 }];
  // The console starts at 0 s and the page at 50 s. The console itself hangs from 150 to 170 s.
  const seconds = Array.from({ length: 600 }, (_, i) => i).filter((second) => second < 150 || second >= 170);
  const polls = seconds.map((second) => ({
    kind: "summary", series: [point(second)],
    summary: second >= 50 ? { ...point(second), nodes, groups: [] } : undefined,
  }));
  await openStream(page, [{ kind: "replica", time: at(-50), group: 1, replica: 1, state }, ...polls]);
  await see(page, "h1", "Healthy");
  for (const [second, verdict, hasNodes] of [
    [105, "Unavailable", true], [120, "Healthy", true], [5, "Unavailable", false], [160, "Not known", false],
    [-10, "Not known", false],
  ]) {
    await page.evaluate(`scrubTo(${at(second)}); drawNow()`);
    assert.equal(await textOf(page, "h1"), verdict, `at ${second} s`);
    assert.equal(await region(page, "Nodes").count(), Number(hasNodes), `at ${second} s`);
    if (!hasNodes) assert.match(await region(page, "Groups").textContent(), /As last tracedShard 1Not known/);
  }
});

const atSecond = (second) => 1.8e15 + second * 1e6;

/** Returns the report of a replica of shard 1, whose primary is replica 1 in view 0 and replica 2 afterwards. */
function reportOf(second, replica, changed, view = 0) {
  const state = { changed, status: "normal", epoch: 0, view, primary: view ? 2 : 1, members: [1, 2, 3], op: 0, commit: 0, checkpoint: 0 };
  return { kind: "replica", time: atSecond(second), node: `n${replica}:1`, group: 1, replica, state };
}

function faultOf(second, type, subject) {
  return { kind: "fault", time: atSecond(second), group: 0, ...subject, fault: { type, text: `A ${type} at ${second} s.` } };
}

/** Returns a poll of shard 1, in which replica 1 responds only if the shard is whole. */
function pollOf(second, health, primary) {
  const point = { time: atSecond(second), commits: 0, aborts: 0, health, sentence: "As polled." };
  const replicas = [1, 2, 3].map((replica) => ({ replica, address: `n${replica}:1`, reachable: replica > 1 || health === "whole" }));
  return { kind: "summary", series: [point], summary: { ...point, nodes: [], groups: [{ group: 1, health, primary, spare: 0, replicas }] } };
}

const FAILOVER = [
  ...[1, 2, 3].map((replica) => reportOf(0, replica, "current")),
  faultOf(1.5, "crash", { group: 1, replica: 1 }), reportOf(2.5, 2, "view", 1), reportOf(2.5, 3, "view", 1),
];
const FAILOVER_POLLS = [pollOf(1, "whole", 1), pollOf(2, "waiting", 0), pollOf(3, "reduced", 2)];

for (const [when, polls] of [
  ["", FAILOVER_POLLS],
  [", also after a reload", [{ ...pollOf(33, "reduced", 2), series: [...FAILOVER_POLLS, pollOf(33, "reduced", 2)].flatMap((p) => p.series) }]],
]) {
  pageTest(`the headline agrees with the rows at each event${when}`, async (page) => {
    await openStream(page, [...FAILOVER, ...polls]);
    await see(page, "h1", "Degraded");
    for (const [second, verdict] of [[1.5, "No primary"], [2.5, "Degraded"]]) {
      await page.evaluate(`scrubTo(${atSecond(second)}); drawNow()`);
      assert.equal(await textOf(page, "h1"), verdict, `at ${second} s`);
      assert.match(await region(page, "Groups").textContent(), new RegExp(`Shard 1${verdict}`), `at ${second} s`);
    }
    await page.getByRole("slider", { name: "Time" }).fill("0");
    assert.equal(await textOf(page, "h1"), "Healthy", "the time bar begins before the outage");
  });
}

pageTest("trimmed events change no replica at any time", async (page) => {
  await page.goto(playground.url);
  const node = { node: "n1:1" };
  const lines = [
    ...[1, 2, 3].map((replica) => reportOf(0, replica, "current")), faultOf(1, "crash", { group: 1, replica: 3 }),
    faultOf(2, "disconnect", node), reportOf(3, 1, "current"), reportOf(4, 1, "progress"),
  ];
  for (const laterChanges of [0, 3000]) {
    const roles = await page.evaluate(`{
      const timeline = new Timeline();
      const later = (count, body) => Array.from({ length: count }, (_, i) => ({ time: ${atSecond(5)} + i, group: 2, ...body }));
      timeline.receive([...${JSON.stringify(lines)}, ...later(${laterChanges}, { fault: { type: "restart" } })]);
      timeline.receive(later(LIVE_EVENTS_MAX, { entry: { type: "advance" } }));
      timeline.catchUp();
      [${[2.5, 3.5, 6].map(atSecond)}].map((time) => {
        timeline.seek(time);
        const [group] = describeGroups(timeline.model);
        return group.replicas.map((replica) => roleOf(group, replica)).join();
      });
    }`);
    assert.equal(roles.at(-1), "primary,backup,crashed");
    if (!laterChanges) assert.deepEqual(roles.slice(0, 2), ["no response,backup,crashed", "primary,backup,crashed"]);
  }
});

pageTest("a node that hangs adds events", async (page, open) => {
  const node = await serve("start", "--console", "--listen", "127.0.0.1:0", "--dir", join(directory, "hung"));
  try {
    await page.goto(node.url);
    const address = await region(page, "Nodes").locator("code").textContent();
    await open("console", "--coordinators", address);
    await see(region(page, "Recent events"), "button", "is the primary");
    node.child.kill("SIGSTOP");
    await see(region(page, "Recent events"), "button", "has stopped responding");
    node.child.kill("SIGCONT");
    await see(region(page, "Recent events"), "button", "responds again");
    await see(page, "h1", "Healthy");
  } finally {
    node.child.kill("SIGCONT");
    await node.stop();
  }
});

pageTest("long keys have different labels, and a hash is marked", async (page, open) => {
  const [long, cut] = ["long".repeat(20), "cut".repeat(43).slice(0, 128)];
  const keys = ["a", `b${long}1`, `b${long}2`, `c${long}1`, `c${long}2`, `${cut}…0123456789ab`, `${cut}…ba9876543210`];
  await open("console", recordCommits("labels.jsonl", keys.map((key, i) => [1, `c-${i}-1`, { writes: [key] }])));
  await click(page, "Keys");
  await see(region(page, "Hottest keys"), "code", /cu… \(hash 0123456789ab\)$/);
  assert.deepEqual(await page.locator(".heat code").allTextContents(), [
    "a", "blon…ong1", "blon…ong2", "clong…ong1", "clong…ong2", "cutcu…cu… (hash 0123456789ab)", "cutcu…cu… (hash ba9876543210)",
  ]);
});

pageTest("a live store counts all keys of a transaction, and keeps long keys apart", async (page, open) => {
  await open("start", "--console", "--listen", "127.0.0.1:0", "--dir", join(directory, "counts"));
  const address = await region(page, "Nodes").locator("code").textContent();
  const txn = (lines) => {
    writeFileSync(join(directory, "counts.txt"), lines.join("\n"));
    return run("txn", join(directory, "counts.txt"), "--coordinators", address);
  };
  await see(region(page, "Recent events"), "button", "is the primary"); // the trace is open
  await click(page, "Transactions");
  await see(page, ".headline", /No transactions were traced.*Tracing starts when the page opens/);
  await txn(Array.from({ length: 100 }, (_, i) => `put big/${String(i).padStart(3, "0")} 1`));
  await see(page, ".headline", "wrote big/000, big/001, big/002 and 97 more.");
  await see(region(page, "Latest"), "code", "big/000, big/001 and 98 more");
  await see(page, ".sequence", "writes big/000, big/001 and 98 more");
  await txn(["scan big/", "put total 100"]);
  await see(page, ".headline", "scanned big/ to big0 and wrote total.");

  await txn(Array.from({ length: 8 }, (_, i) => `put ${"long".repeat(32)}${i} 1`));
  for (const value of ["1", "2"]) await run("put", "really  hot", value, "--coordinators", address);
  await click(page, "Keys");
  await see(page, ".headline", /really +hot.*2 writes/);
  assert.equal(await page.locator("h1").innerText(), 'Most requests: "really  hot"');
  assert.equal(await page.locator(".heat code", { hasText: "really" }).innerText(), '"really  hot"');
  await see(page, ".notice", "Reads and writes that are not counted: 92.");

  await click(page, "Pause");
  const position = await textOf(page, ".now");
  await page.reload();
  await see(page, "h1", "Most requests");
  assert.equal(await textOf(page, '[data-mode="paused"] .now'), position);
});

pageTest("long keys that an older node has cut are not added up", async (page, open) => {
  const keys = [...Array(3).fill(`${"long".repeat(32)}…`), "short…", "short…"];
  await open("console", recordCommits("cut.jsonl", keys.map((key, i) => [1, `c-${i}-1`, { writes: [key] }])));
  await click(page, "Keys");
  await see(page, "h1", "Most requests: short…");
  await see(page, ".notice", "Reads and writes that are not counted: 3.");
});

pageTest("the parts and retries of a transaction are shown together", async (page, open) => {
  const verdict = { status: "refused", reason: "stale read", keys: ["y"] };
  await open("console", recordCommits("parts.jsonl", [
    [1, "c-1-1", { claim: "7", reads: ["x"] }], [2, "c-1-2", { claim: "7", reads: ["y"], verdict }],
    [1, "c-2-1", { claim: "7", participants: [1, 2], writes: ["x"], write_count: 9 }],
  ]));
  await click(page, "Transactions");
  await see(page, "h1", "T1 aborted (retried as T2)");
  await page.getByRole("button", { name: /^T2, attempt/ }).click();
  await see(page, ".headline", "T2 committed (retry of T1)T2 wrote x and 8 more. Its keys on shard 2 were not traced.");
  await see(region(page, "Latest"), "code", "x and at least 8 more");
});

pageTest("the playground links the parts and retries of a transaction", async (page) => {
  await page.goto(playground.url);
  await takeLesson(page, 5);
  await see(page, ".headline", "T2 committedT2 read x, y.");
  assert.equal(await region(page, "Latest").locator(".txn").count(), 2);
  await takeLesson(page, 7);
  await see(page, "h1", "T5 aborted (retry of T3)");
  assert.equal(await region(page, "Latest").locator(".txn", { hasText: /retr/ }).count(), 2);
});

pageTest("the playground survives Back, a reload, a refused command and a new tab", async (page) => {
  await page.goto(playground.url);
  for (const screen of ["Transactions", "Keys"]) {
    await click(page, screen);
    await settle(page);
  }
  await command(page, "A", "put x 1", "fly away");
  assert.equal(await page.getByLabel("Command for clerk A").inputValue(), "fly away");
  await page.goBack();
  await see(page, "h1", "T1 committed");

  await page.getByRole("slider", { name: "Time" }).fill("250");
  const position = await textOf(page, ".now");
  await page.reload();
  assert.equal(await textOf(page, ".now"), position);
  await page.goBack();
  await see(page, 'nav [aria-current="page"]', "Group");
  await click(page, "End");

  const { page: other } = await newPage(browser);
  try {
    await other.goto(page.url());
    await see(other, ".transcript", "put x 1 OK");
  } finally {
    await other.close();
  }
});

pageTest("a wrong secret is refused, and the right one then works", async (page) => {
  await page.goto(playground.url.replace(/secret=.*/, "secret=wrong"));
  await see(page, '[role="alert"]', "The secret is missing or wrong; open the whole URL");
  await page.goto(playground.url);
  await see(page, "h1", "Replica 2 is the primary");
});

pageTest("a user without the grant sees the polled state, and why the rest is missing", async (page) => {
  const denied = { text: "alice lacks the administer grant", denied: true };
  const replicas = [{ replica: 1, address: "a:1", reachable: true, role: "primary", status: "normal", view: 4, op: 9, commit: 9, checkpoint: 0, lag: 0 }];
  const summary = {
    time: 1.8e15, commits: 0, aborts: 0, health: "whole", sentence: "All is well.", nodes: [],
    groups: [{ group: 1, health: "whole", spare: 0, primary: 1, replicas, wanted: 3, note: "no slots" }], errors: { trace: denied, undecided: denied, hot_keys: denied },
  };
  await page.route("**/api/session", (route) => route.fulfill({ json: { source: "live", title: "Cluster", version: "1" } }));
  await page.route("**/api/events", (route) => route.fulfill({ body: `${JSON.stringify({ kind: "summary", summary })}\n` }));
  await page.goto(playground.url);
  await see(page, ".notice", "You may not see events: alice lacks the administer grant.");
  await see(page, ".group", "1 of 3 replicasno slots");
  await click(page, "Group");
  await see(page, "h1", "Replica 1 is the primary of shard 1 in view 4");
  await click(page, "Transactions");
  await see(page, ".notice", "You may not see undecided transactions");
  await click(page, "Keys");
  await see(page, ".notice", "You may not see hot keys");
  await see(page, "h1", "The keys cannot be shown");
});

pageTest("an endless stream uses bounded memory, also while paused", async (page) => {
  await page.goto(playground.url);
  const sizes = await page.evaluate(`{
    const timeline = new Timeline();
    timeline.receive([{ kind: "fault", time: 0, group: 1, fault: { type: "crash", text: "kept" } }]);
    const receive = (from, count) => timeline.receive(Array.from({ length: count }, (_, i) => ({ kind: "entry", time: from + i, group: 1,
      entry: { applied: true, op: from + i, type: "commit_txn", result: "committed", attempt: { txn: "t" + (from + i >> 3), number: 1, timestamp: "1" } } })));
    receive(1, 120000);
    const paused = timeline.incoming.events.length;
    timeline.catchUp();
    receive(120001, 30000);
    timeline.catchUp();
    ({ paused, events: timeline.events.length, txns: timeline.model.txns.size, log: timeline.model.group(1).applied.size, first: timeline.events[0].fault?.text });
  }`);
  assert.ok(sizes.paused <= 100_000 && sizes.events <= 100_000 && sizes.txns <= 5000 && sizes.log <= 160, JSON.stringify(sizes));
  assert.equal(sizes.first, "kept");
});

pageTest("an exported seed needs no network, and is controlled by keyboard", async (page) => {
  const file = join(directory, "seed.html");
  await run("console", "--seed", "11", "--out", file);
  const requests = [];
  page.on("request", (request) => requests.push(request.url()));
  await page.goto(pathToFileURL(file).href);
  const end = await textOf(page, ".now");
  await assertAllLayouts(page);

  await page.getByRole("slider", { name: "Time" }).press("Home");
  assert.equal(await textOf(page, ".now"), "0.000 s");
  await page.evaluate(() => document.activeElement.blur());
  await page.keyboard.press("2");
  for (const [forward, back] of [["]", "["], ["ArrowRight", "ArrowLeft"]]) {
    await page.keyboard.press(forward);
    const sentence = await textOf(page, ".sentence");
    // Neighboring events may have the same sentence.
    for (let left = 5; left > 0 && (await textOf(page, ".sentence")) === sentence; left--) {
      await page.keyboard.press(forward);
    }
    assert.notEqual(await textOf(page, ".sentence"), sentence);
    await page.keyboard.press(back);
    assert.equal(await textOf(page, ".sentence"), sentence);
  }
  await page.getByLabel("Speed").selectOption("4");
  await page.evaluate(() => document.activeElement.blur());
  await page.keyboard.press("Space");
  await see(page, '[data-mode="paused"] .now', end);

  await page.keyboard.press("3");
  const list = page.getByRole("group", { name: /^Transactions/ });
  await list.focus();
  for (const key of ["ArrowDown", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await see(page, "h1", new RegExp(`^${await list.locator("b").nth(1).textContent()} `));
  assert.deepEqual(requests, [pathToFileURL(file).href]);
}, { colorScheme: "dark" });

pageTest("a failing seed shows its problems on every screen", async (page, open) => {
  await page.route("**/api/session", async (route) => {
    await route.fulfill({ json: { ...(await (await route.fetch()).json()), problems: ["run 7 read <b>a stale value</b>"] } });
  });
  await open("console", "--seed", "11");
  for (const screen of ["Cluster", "Transactions"]) {
    await click(page, screen);
    await see(page, '[role="alert"]', "This run failed, with 1 problemrun 7 read <b>a stale value</b>");
  }
  await see(page, "h1", /^T\d+ /);
});

pageTest("a problem links to the transactions that it names", async (page, open) => {
  const timestamp = (n) => `@${471859200000000000n + (BigInt(n) << 18n)}`;
  await page.route("**/api/session", (route) => route.fulfill({
    json: { source: "replay", title: "Seed", version: "1", problems: [`run 9 ${timestamp(9)} missed the write ${timestamp(5)}, not @1`] },
  }));
  writeFileSync(join(directory, "problem.jsonl"), hundredShards());
  await open("console", join(directory, "problem.jsonl"));
  await see(page, ".headline", "T10 wrote user/9/");
  assert.deepEqual(await page.locator("pre button").allTextContents(), ["[T10]", "[T6]"]);
  await click(page, "[T6]");
  await see(page, ".headline", "T6 wrote user/5/");
});

pageTest("a recording of 100 shards puts the unhealthy one first", async (page, open) => {
  writeFileSync(join(directory, "hundred.jsonl"), hundredShards());
  await open("console", join(directory, "hundred.jsonl"));
  await see(page, ".headline", "UnavailableShard 77");
  assert.equal(await page.locator(".group").first().getAttribute("aria-label"), "Shard 77");
  await click(page, "Show 93 more groups");
  await page.getByRole("group", { name: "Shard 100", exact: true }).waitFor();
  await click(page, "Show fewer");
  await page.getByRole("button", { name: "Coordinator: Healthy" }).press("ArrowDown");
  assert.match(await page.locator(":focus").textContent(), /^\d\d$/); // the tile below, not the next one
  await click(page, "Shard 77: Unavailable");
  await see(page, "h1", "Shard 77 has no quorum");
  await click(page, "Transactions");
  await see(page, ".headline", /T2 read user\/50\/long-name.*, but T51 changed it/);
  await see(page, ".notice", "one transaction in 8");
  await see(region(page, "Requests of T2"), "button", "rejected: stale read, because of T51");
  assert.equal(await page.locator(".cause-arrow.selected").count(), 1);
  assert.equal(await page.locator(".attempt:not(:has(.marker))").count(), 0);
  await assertAllLayouts(page);
});

pageTest("the playground runs a conflict, keeps it in the URL, and branches", async (page) => {
  await page.goto(playground.url);
  await command(page, "A", "begin", "get x", "put y 1");
  await command(page, "B", "put x 2");
  await command(page, "A", "commit");
  await click(page, "Transactions");
  await see(page, ".headline", /T\d read x, but T1 changed it before T\d could commit/);
  await page.reload();
  await see(page, ".transcript", "ABORTED: stale read at shard 1, key x");
  await command(page, "A", "fly");
  await see(page, '[role="alert"]', '"fly" is not begin');
  await assertAllLayouts(page);

  await page.getByRole("slider", { name: "Time" }).fill("250");
  await command(page, "A", "abort");
  await click(page, "End");
  await see(page, ".transcript", "abort ABORTED");
  assert.doesNotMatch(await textOf(page, ".dock"), /stale read|put x 2/);

  await page.goto(page.url().slice(0, -9));
  await see(page, '[role="alert"]', "The script in this link cannot run");
});

pageTest("the playground holds, drops, duplicates and delivers messages, and fails over", async (page) => {
  await page.goto(playground.url);
  await page.getByLabel("Speed").selectOption("4");
  await click(page, "Hold messages");
  await command(page, "A", "put x 1");
  await see(page, '[data-mode="paused"] .now', "2.050 s"); // after the animation
  await see(page, ".transcript", "waiting…");
  await see(page, ".cell.uncommitted", "T1");
  for (const [action, result] of [["Duplicate", "duplicated"], ["Drop", "dropped"], ["Deliver", "delivered"]]) {
    await click(region(page, "In flight"), action);
    await see(region(page, "Messages"), ".note", `is ${result}.`);
  }
  await click(page, "Release");
  await see(page, ".transcript", "put x 1 OK");
  assert.doesNotMatch(await textOf(page, ".sequence"), /COMMITOK/);
  await click(page, "Crash: replica 2 of shard 1");
  await see(page, ".headline", /Replica 3 is the primary of shard 1 in view 2Why view 2 began/);
  await page.getByLabel("Heartbeats").check();
  await see(region(page, "Messages"), "button", "COMMITOK");
}, { reducedMotion: "no-preference" });

pageTest("every lesson runs to its conclusion", async (page) => {
  const conclusions = [
    [".cell.committed", "T1"], [".transcript", 'get x "2"'], ["h1", "Replica 3 is the primary of shard 1 in view 2"],
    ['.log[aria-label="Replica 3"][data-role="backup"] .cell.committed', "T3"], [".headline", "committed"],
    [".headline", "The commit of T1 stalled"], [".headline", "T5 read x, but T4 changed it"],
    [".sequence", /^[^R]*Read x[^R]*waited \d{3} ms for x[^R]*$/],
  ];
  const midway = new Map([
    ["1 1", [".cell.uncommitted", "T1"]], ["2 2", ["h1", "Shard 1 has no quorum"]], ["4 2", ['.log[data-role="recovering"]', "Replica 3"]],
    ["5 2", ["tr", "shard 2"]], ["8 1", [".headline", "aborted"]],
  ]);
  await page.goto(playground.url);
  await settle(page);
  assert.equal(await page.getByRole("combobox", { name: "Lesson" }).locator("option").count(), conclusions.length + 1);
  for (const [i, conclusion] of conclusions.entries()) {
    await page.setViewportSize(i % 2 ? PHONE : DESKTOP);
    await takeLesson(page, i + 1, async (step) => {
      if (midway.has(`${i + 1} ${step}`)) await see(page, ...midway.get(`${i + 1} ${step}`));
      await assertLayout(page, `lesson ${i + 1}, step ${step}`);
      for (const diagram of i % 2 ? [] : await page.locator(".sequence").all()) {
        const bottom = await diagram.evaluate((element) => element.getBoundingClientRect().bottom + scrollY);
        assert.ok(bottom < (await page.locator(".timebar").boundingBox()).y, `lesson ${i + 1}, step ${step} fits`);
      }
    });
    await see(page, ...conclusion);
    await see(page, ".notice.good", "The history is strictly serializable.");
  }
  await takeLesson(page, 7);
  await page.getByRole("button", { name: /^T3, attempt/ }).click();
  await see(page, ".headline", /T3 writes y, but another transaction had already read it.*there is no arrow/);
});

// Two at a time, because a test often waits for its cluster or its server.
describe("the console", { concurrency: 2 }, () => {
  for (const [name, body] of tests) test(name, { timeout: 180_000 }, body);
});
