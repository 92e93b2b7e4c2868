// Writes the README's screenshot to the file that the argument names. It shows the end of the lesson on write skew.
import { launchBrowser, newPage, serve, takeLesson } from "./harness.mjs";

const [browser, server] = await Promise.all([launchBrowser(), serve("console", "--play")]);
try {
  const { page } = await newPage(browser, { viewport: { width: 1400, height: 1072 } });
  await page.goto(server.url);
  await takeLesson(page, 7);
  await page.evaluate(() => document.activeElement.blur());
  await page.screenshot({ path: process.argv[2] });
} finally {
  await Promise.all([browser.close(), server.stop()]);
}
