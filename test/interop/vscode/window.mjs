// Opens VS Code at the URL WORKBENCH in Chromium, and agrees to its questions. It prints each question, and each link that VS Code opens.
// A line of input is a URL that it opens in another tab.
import { createInterface } from 'node:readline';
import { chromium } from 'playwright-core';

const { CHROMIUM, WORKBENCH } = process.env;
const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
});
browser.on('disconnected', () => process.exit());
const context = await browser.newContext({ reducedMotion: 'reduce', locale: 'en-US' });
context.setDefaultTimeout(0); // the Go test has the time limits
const page = await context.newPage();
await page.exposeFunction('report', (line) => console.log(line));

await page.addInitScript(() => {
  window.open = (url) => void report(`opened ${url}`);
  const answered = new WeakSet();
  setInterval(() => {
    for (const question of document.querySelectorAll('.monaco-dialog-box, .notification-toast')) {
      const buttons = [...question.querySelectorAll('.monaco-button')];
      if (buttons.length === 0 || answered.has(question)) continue;
      answered.add(question);
      report(`asked ${JSON.stringify(question.innerText)}`);
      buttons.find((button) => /^(Allow|Trust|Yes|Open|Open URL)$/.test(button.textContent.trim()))?.click();
    }
  }, 200);
});
await page.goto(WORKBENCH);

for await (const url of createInterface({ input: process.stdin })) {
  const tab = await context.newPage();
  await tab.goto(url);
  await page.bringToFront();
}
