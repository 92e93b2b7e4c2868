// Books a seat if fewer than three are taken, and sees the booking in a watch. Needs Node.js 26.
//
// Usage: node watch.mjs URL    (set VIEWLINE_TOKEN for a cluster with TLS)

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

/** @typedef {{key: string, value: string | null}} Item */
/** @typedef {{at: string, seen: string, ranges: {items: Item[]}[]}} Read */

const url = process.argv[2] ?? "http://127.0.0.1:7080";
const token = process.env.VIEWLINE_TOKEN;
/** @type {Record<string, string>} */
const headers = token ? { Authorization: `Bearer ${token}` } : {};

/**
 * Sends a request. transfer.py shows how to retry one after a network error.
 * @param {string} path
 * @param {object} body
 * @returns {Promise<unknown>} the response, or null after a conflict
 */
async function post(path, body) {
  const response = await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) });
  const text = await response.text();
  if (response.status === 409) return null;
  if (!response.ok) throw new Error(text);
  return JSON.parse(text);
}

/**
 * Books a seat. The commit fails if another client has inserted a key into the range since the read.
 * @param {string} name
 * @returns {Promise<string | null>} a timestamp before the booking, or null if all seats are taken
 */
async function book(name) {
  for (;;) {
    const read = /** @type {Read} */ (await post("/v1/read", { ranges: [{ prefix: "seat/" }] }));
    if (read.ranges[0].items.length >= 3) return null;
    const writes = [{ op: "put", key: `seat/${randomUUID()}`, value: name }];
    if (await post("/v1/commit", { seen: [read.seen], writes })) return read.at;
    await sleep(Math.random() * 50);
  }
}

/**
 * Yields the changes of each transaction after a timestamp, and resumes when the connection is lost.
 * @param {string} prefix
 * @param {string} after
 * @returns {AsyncGenerator<Item[]>}
 */
async function* watch(prefix, after) {
  for (; ; await sleep(1000)) {
    try {
      const response = await fetch(`${url}/v1/watch?${new URLSearchParams({ prefix, after })}`, { headers });
      if (!response.ok || !response.body) {
        const text = await response.text();
        if ([429, 502, 503, 504].includes(response.status)) continue;
        throw new Error(text);
      }
      let buffer = "";
      for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
        const events = (buffer + chunk).split("\n\n");
        buffer = events.pop() ?? "";
        for (const event of events) {
          const [type, data, id] = event.split("\n").map((line) => line.slice(line.indexOf(" ") + 1));
          if (type === "change") yield JSON.parse(data).changes;
          after = id ?? after;
        }
      }
    } catch (error) {
      if (!(error instanceof TypeError)) throw error; // fetch reports network errors as TypeError
    }
  }
}

const before = await book("alice");
if (before === null) {
  console.log("sold out");
} else {
  for await (const changes of watch("seat/", before)) {
    console.log("booked by", changes[0].value);
    break;
  }
}
