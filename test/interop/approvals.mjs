// The official SDK makes large payments through a running demo, and Grace decides on them in a browser of the size of a phone.
// console_test.go starts it. With SCREENSHOTS=DIR it saves pictures of the pages there.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { on, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { after, test } from 'node:test';
import * as modern from '@modelcontextprotocol/client';
import { Client as LegacyClient } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport as LegacyTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { chromium } from 'playwright-core';

const { CHROMIUM, PROGRAM, DEMO_DIR, GATEWAY, SCREENSHOTS } = process.env;
const sallyport = (args, input) => execFileSync(PROGRAM, [...args, '--data-dir', `${DEMO_DIR}/node`], { encoding: 'utf8', input });
const listed = (id) => JSON.parse(sallyport(['approval', 'list', '-o', 'json'])).items.find((a) => a.id === id);

const webhook = createServer().listen(0, '127.0.0.1');
await once(webhook, 'listening');
const posts = on(webhook, 'request');
sallyport(['apply', '-f', '-'], JSON.stringify({
  apiVersion: 'sallyport/v1',
  kind: 'Cluster',
  metadata: { name: 'default' },
  spec: { publicURL: GATEWAY, protectedUsers: true, approvalWebhook: `http://127.0.0.1:${webhook.address().port}/hook` },
}));

// announcement waits for the webhook's message about a new request. The gateway may repeat a message.
const announced = new Set();
async function announcement() {
  const { value: [request, response] } = await posts.next();
  const message = await json(request);
  response.end('ok');
  if (announced.has(message.approval.id)) return announcement();
  announced.add(message.approval.id);
  return message;
}

const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--ignore-certificate-errors', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
});
after(async () => {
  webhook.close();
  webhook.closeAllConnections();
  await browser.close();
});
const page = await browser.newPage({ baseURL: GATEWAY, viewport: { width: 375, height: 740 }, isMobile: true, hasTouch: true });
page.setDefaultTimeout(60_000);
const sees = (text) => page.locator('main').getByText(text).first().waitFor().catch(async () => {
  assert.fail(`${page.url()} does not show "${text}":\n${await page.locator('body').innerText()}`);
});
const tap = (name) => page.getByRole('button', { name }).tap();

// inspect checks the page with axe, and that it fits the phone.
async function inspect(name) {
  await page.waitForLoadState();
  assert.deepEqual(await page.evaluate(`${readFileSync('node_modules/axe-core/axe.min.js', 'utf8')};
    axe.run({ preload: false }).then(({ violations }) => violations.map((v) => v.id + ' ' + v.nodes[0].html))`), []);
  assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 375);
  if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true });
}

// pay makes a call as a model would: it repeats the call while it is told that approval is pending, which happens on a slow machine.
async function pay(client, Transport, memo) {
  const headers = { Authorization: `Bearer ${readFileSync(`${DEMO_DIR}/finance.token`, 'utf8').trim()}` };
  await client.connect(new Transport(new URL(`${GATEWAY}/mcp/accounting`), { requestInit: { headers } }));
  try {
    for (let repeats = 0; ; repeats++) {
      const result = await client.callTool({ name: 'write_transaction', arguments: { account: 'payroll', amount: -750000, memo } });
      if (repeats === 3 || !result.isError || !/pending/.test(result.content[0].text)) return result;
    }
  } finally {
    await client.close();
  }
}

const about = { name: 'sallyport-interop', version: '1' };
const eras = {
  modern: (memo) => pay(new modern.Client(about, { versionNegotiation: { mode: 'auto' } }), modern.StreamableHTTPClientTransport, memo),
  legacy: (memo) => pay(new LegacyClient(about), LegacyTransport, memo),
};

for (const [era, call] of Object.entries(eras)) {
  test(`${era}: the call waits, the webhook announces it, Grace approves, and the call continues`, { timeout: 180_000 }, async () => {
    const result = call(`bonus for the \u202ewerc, ${era}`);
    const message = await announcement();
    const { id, url } = message.approval;
    assert.equal(message.text,
      `FinanceAgent asks to call \`accounting/write_transaction\` and waits for a member of finance-leads. Approve or deny: ${url}`);
    assert.equal(listed(id).status, 'pending');
    assert.doesNotMatch(JSON.stringify([message, listed(id)]), /bonus/);

    await page.context().clearCookies();
    await page.goto(url);
    await tap('Agree as Grace');
    for (const text of ['-750000', '"bonus for the [U+202E]werc, ', 'Books a transaction', 'need a finance lead']) await sees(text);
    await inspect('approval');
    await tap('Approve');
    await sees('Approved by Grace');

    const { isError, structuredContent } = await result;
    assert.ok(!isError && structuredContent, JSON.stringify(await result));
    assert.equal(listed(id).status, 'used');
  });

  test(`${era}: a denial carries the reason`, { timeout: 180_000 }, async () => {
    const result = call(`second bonus, ${era}`);
    const { approval } = await announcement();
    await page.goto('/connect');
    await page.getByRole('button', { name: 'Menu' }).tap();
    await page.getByRole('link', { name: 'Approvals' }).tap();
    await sees('Waiting for you');
    await inspect('approvals');
    await page.locator(`a[href$="${approval.id}"]`).tap();
    await page.getByLabel('reason').fill('One bonus is enough.');
    await page.keyboard.press('Enter');
    await sees('This call is denied');

    const { isError, content } = await result;
    assert.ok(isError);
    assert.match(content[0].text, /One bonus is enough\./);
  });
}

test('the console lists the requests without their arguments', async () => {
  await page.goto('/console/');
  await page.getByText('Sign in with your account').tap();
  await page.getByRole('button', { name: /Agree as Grace|Confirm/ }).waitFor();
  if (await page.getByRole('button', { name: 'Agree as Grace' }).count()) await tap('Agree as Grace');
  await tap('Confirm');
  await page.waitForURL('**/console/');
  await page.goto('/console/approvals');
  await sees('One bonus is enough.');
  assert.doesNotMatch(await page.content(), /second bonus/);
  await inspect('approvals-console');
});
