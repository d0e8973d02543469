// Kim, a new employee, knows only the address of a running demo. console_test.go starts it.
// With SCREENSHOTS=DIR it saves the pages there, in both themes and at phone width.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { after, test } from 'node:test';
import { chromium } from 'playwright-core';
import { accessibilityFaults } from './page_checks.mjs';

const { CHROMIUM, PROGRAM, DEMO_DIR, GATEWAY, SCREENSHOTS } = process.env;
const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--ignore-certificate-errors', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
});
after(() => browser.close());
const page = await browser.newPage({ viewport: { width: 375, height: 740 } });
page.setDefaultTimeout(60_000);
const link = (name) => page.getByRole('link', { name });
const press = (name) => page.locator('main, form').locator('a, button, summary').filter({ hasText: name }).first().click();

async function sees(text, picture) {
  await page.getByText(text).filter({ visible: true }).first().waitFor();
  await page.waitForLoadState();
  assert.ok(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${page.url()} scrolls sideways`);
  if (!SCREENSHOTS) return;
  for (const [colorScheme, width] of [['light', 1280], ['dark', 1280], ['dark', 375], ['light', 375]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 740 });
    await page.screenshot({ path: `${SCREENSHOTS}/employee-${picture}.${colorScheme}.${width}.png`, fullPage: true });
  }
}

async function firstMatch(stream, pattern) {
  for await (const line of createInterface(stream)) if (pattern.test(line)) return line.match(pattern)[0];
  assert.fail(`the program ended without printing ${pattern}`);
}

test('the address leads to the catalogue, and a search to a request link', async () => {
  await page.goto(GATEWAY);
  await press('Agree as Kim');
  await sees('Your own appointments.', 'servers');
  assert.doesNotMatch(await page.content(), /notes/);
  await page.getByRole('searchbox').fill('contact');
  await press('Search');
  await sees('One server matches', 'search');
  assert.equal(await link('Request access').getAttribute('href'), 'mailto:support-leads@example.com');
});

test("a server's page lists only the tools that she may call", async () => {
  await page.goto(GATEWAY);
  await press('accounting');
  await sees('query_ledger', 'tools');
  assert.doesNotMatch(await page.content(), /write_transaction/);
  assert.equal(await link('Request access').getAttribute('href'), 'https://access.example/accounting');
});

test('the entry in an install link signs in and calls a tool', { timeout: 120_000 }, async (t) => {
  await page.goto(GATEWAY);
  await press('Connect your account');
  await sees('You sign in at', 'connect');
  await press('Agree and continue');
  await press('Agree as Kim');
  await sees('calendar is connected', 'connected');
  await page.goto(GATEWAY);
  await press('Set up all your servers');
  await press('Claude Desktop');
  await sees('claude_desktop_config.json', 'setup');
  const entry = JSON.parse(atob(new URL(await link('Add to Cursor').getAttribute('href')).searchParams.get('config')));

  const [file] = await Promise.all([page.waitForEvent('download'), press('Download')]);
  await file.saveAs(`${DEMO_DIR}/kim/${file.suggestedFilename()}`);
  const env = { PATH: dirname(PROGRAM), HOME: `${DEMO_DIR}/kim`, ...entry.env };
  const app = spawn(entry.command, entry.args, { env });
  t.after(() => app.kill());
  await page.goto(await firstMatch(app.stderr, /https:\/\/\S+\/oauth\/authorize\S+/));
  await sees('Allow this app?', 'approve');
  await press('Allow');
  await page.waitForURL(/^http:/); // the program's own page
  const meta = { 'io.modelcontextprotocol/protocolVersion': '2026-07-28', 'io.modelcontextprotocol/clientCapabilities': {} };
  const call = (id, name) => {
    app.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', id, method: 'tools/call', params: { name, _meta: meta } })}\n`);
    return firstMatch(app.stdout, new RegExp(`.*"id":${id}\\b.*`));
  };
  assert.match(await call(1, 'calendar__list_appointments'), /Welcome, with IT/);

  await page.goto((await call(2, 'crm__get_customer')).match(/https:\S+\/servers\S+/)[0]);
  await sees('You do not have access to this server yet.', 'denied');
  assert.equal(await link('Request access').getAttribute('href'), 'mailto:support-leads@example.com');
});

test('her recent calls say why one was refused', async () => {
  await page.getByRole('button', { name: 'Menu' }).click();
  await link('Your connections').click();
  await sees('Who acts for you', 'connections');
  await press('See your recent calls');
  await sees('Reason:', 'calls');
  assert.match(await page.locator('main').innerText(), /refused\s+get_customer .*Reason: .*succeeded\s+list_appointments/s);
  assert.deepEqual(await accessibilityFaults(page), []);
});
