// Writes the manual's screenshots to the directory that the argument names.
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { env, launchBrowser, newPage, serve, startWriters, takeLesson, viewline } from "./harness.mjs";

const directory = mkdtempSync(join(tmpdir(), "viewline-screenshot-"));
const browser = await launchBrowser();
const running = [];

async function start(...args) {
  running.push(await serve(...args));
  return running.at(-1).url;
}

function startNode(zone, ...args) {
  const flags = ["--console", "--listen", "127.0.0.1:0", "--dir", join(directory, zone), "--zone", zone];
  return start("start", ...flags, ...args);
}

try {
  const { page } = await newPage(browser);
  await page.goto(await start("console", "--play"));
  await takeLesson(page, 7); // write skew
  await page.evaluate(() => document.activeElement.blur());
  await page.screenshot({ path: join(process.argv[2], "console.png") });

  await page.setViewportSize({ width: 1440, height: 936 }); // up to the last node
  await page.goto(await startNode("a"));
  const address = await page.locator("code.address").textContent();
  for (const zone of ["b", "c"]) await startNode(zone, "--join", address);
  execFileSync(viewline, ["plan", "--wait", "--coordinators", address], { env });
  running.push(startWriters(address, '("event","gig")'));
  await page.locator("h1", { hasText: /^Slow$/ }).waitFor();
  await page.waitForTimeout(20_000); // for the charts
  await page.screenshot({ path: join(process.argv[2], "console-hot-key.png") });
} finally {
  await browser.close();
  for (const { stop } of running.reverse()) await stop();
  rmSync(directory, { recursive: true });
}
