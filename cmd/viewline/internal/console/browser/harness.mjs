// Starts viewline and Chromium for the console's tests and its screenshot. Run them with scripts/browser.sh.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const bin = new URL("../../../../../bin/", import.meta.url);
export const viewline = fileURLToPath(new URL("viewline", bin));
/** The environment without the user's settings, which could select another cluster. */
export const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("VIEWLINE_")));
export const DESKTOP = { width: 1440, height: 900 };
export const PHONE = { width: 390, height: 844 };

export function launchBrowser() {
  const { chromium } = createRequire(new URL("browser/", bin))("playwright-core");
  return chromium.launch({ executablePath: process.env.CHROMIUM });
}

/** Runs a command that serves the console, until stop is called. */
export async function serve(...args) {
  const child = spawn(viewline, args, { env });
  const exited = once(child, "exit");
  let output = "";
  const url = await new Promise((resolve, reject) => {
    const read = (chunk) => {
      const match = /(http:\S+#secret=\w+)\W/.exec((output += chunk));
      if (match) resolve(match[1]);
    };
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    exited.then(() => reject(new Error(`viewline ${args.join(" ")} exited: ${output}`)), reject);
  });
  const stop = async () => {
    child.kill("SIGINT");
    await exited;
  };
  return { url, stop, child };
}

/** Runs 32 writers on one key, until stop is called. It needs Go. */
export function startWriters(address, key) {
  const cwd = fileURLToPath(new URL("testdata/writers", import.meta.url));
  const child = spawn("go", ["run", ".", address, key], { cwd, env, stdio: ["pipe", "inherit", "inherit"] });
  const exited = once(child, "exit");
  const stop = async () => {
    child.stdin.end();
    await exited;
  };
  return { stop };
}

/** Returns a new page, and the script errors and policy violations that it has had so far. */
export async function newPage(browser, options = {}) {
  const page = await browser.newPage({ viewport: DESKTOP, reducedMotion: "reduce", ...options });
  const errors = [];
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error.stack));
  page.on("console", (message) => {
    // The page itself reports failed requests.
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) errors.push(message.text());
  });
  return { page, errors };
}

/** Waits until the page has drawn the result of all input so far. */
export async function settle(page) {
  await page.evaluate(() => new Promise(requestAnimationFrame));
  await page.locator('.body[aria-busy="false"]').waitFor();
}

/** Runs in the page. It returns the texts that overlap or leave the window, and reports horizontal scrolling. */
function findLayoutProblems() {
  const width = document.documentElement.clientWidth;
  const problems = document.documentElement.scrollWidth > width ? ["the page scrolls horizontally"] : [];
  const boxes = [];
  const walker = document.createTreeWalker(document.getElementById("app"), NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode;
    const range = document.createRange();
    range.selectNode(node);
    const clip = node.parentElement.closest(".clipped, .transcript, .sentence, pre")?.getBoundingClientRect();
    for (const rect of node.data.trim() ? range.getClientRects() : []) {
      const [left, top] = ["left", "top"].map((side) => Math.max(rect[side], clip?.[side] ?? -Infinity));
      const [right, bottom] = ["right", "bottom"].map((side) => Math.min(rect[side], clip?.[side] ?? Infinity));
      if (right > left && bottom > top) boxes.push({ node, left, top, right, bottom, floats: node.parentElement.closest("footer") !== null });
    }
  }
  boxes.forEach((a, i) => {
    if (a.left < -1 || a.right > width + 1) problems.push(`"${a.node.data}" leaves the window`);
    for (const b of boxes.slice(i + 1)) {
      const overlaps = Math.min(a.right, b.right) - Math.max(a.left, b.left) > 1 && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 3;
      if (overlaps && a.node !== b.node && a.floats === b.floats) problems.push(`"${a.node.data}" overlaps "${b.node.data}"`);
    }
  });
  return problems;
}

export async function assertLayout(page, label) {
  await settle(page);
  assert.deepEqual(await page.evaluate(findLayoutProblems), [], label);
}

/** Chooses a lesson of the playground by its position, and goes to its last step. It calls visit at each step. */
export async function takeLesson(page, index, visit = async () => {}) {
  await page.getByRole("combobox", { name: "Lesson" }).selectOption({ index });
  for (let step = 1; ; step++) {
    const progress = await page.locator(".lesson").getByText(`Step ${step} of`).textContent();
    await settle(page);
    await visit(step);
    if (progress.endsWith(`of ${step}`)) return;
    await page.getByRole("button", { name: "Next step" }).press("Enter");
  }
}
