// Recordings with content that no short run of a real cluster produces.

/** Returns 100 shards and the coordinator. Two replicas of shard 77 crash, and one transaction spans all shards. */
export function hundredShards() {
  const events = [];
  const shards = Array.from({ length: 100 }, (_, i) => i + 1);
  const add = (group, replica, kind, body) => events.push({ kind, time: 1000 * events.length, node: `node-${replica}:7001`, group, replica, ...body });
  for (const group of [0, ...shards]) {
    const state = { changed: "view", status: "normal", epoch: 0, view: 1, primary: 2, members: [1, 2, 3], op: 1234567, commit: 1234566, checkpoint: 1234565 };
    for (const replica of state.members) add(group, replica, "replica", { state });
  }
  const attempt = (n) => ({ txn: `c-${n}-1`, number: 1, timestamp: `${471859200000000000n + (BigInt(n) << 18n)}` });
  for (const group of shards) {
    const writes = [`user/${group}/${"long-name-".repeat(group === 50 ? 12 : 1)}`];
    const request = { type: "commit_one_phase", micros: 500, attempt: attempt(group), participants: [group], writes, verdict: { status: "committed" } };
    add(group, 2, "request", { request });
    const verdict = group === 50 ? { status: "refused", reason: "stale read", keys: writes, other: attempt(group) } : { status: "prepared" };
    add(group, 2, "request", { sample: 8, request: { type: "prepare_txn", micros: 500, attempt: attempt(200), participants: shards, reads: writes, verdict } });
  }
  for (const replica of [1, 2]) add(77, replica, "fault", { fault: { type: "crash", text: `Shard 77, replica ${replica} crashes.` } });
  return events.map((event) => `${JSON.stringify(event)}\n`).join("");
}
