// Kim uses a web app at https://chat.example, whose page calls the gateway. webapp_test.go starts this.
// With SCREENSHOTS=DIR it saves pictures of the console's form there.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { chromium } from 'playwright-core';
import { build } from 'rolldown';

const { CHROMIUM, GATEWAY, LEADER, ADMIN_TOKEN, SITE_ADDRESS, SITE_FILES, SCREENSHOTS } = process.env;
const endpoint = `${GATEWAY}/mcp/handbook`;
const step = (name, run) => test(name, { timeout: 120_000 }, run);

await build({ input: 'webapp_page.mjs', platform: 'browser', output: { file: `${SITE_FILES}/app.js` } });
writeFileSync(`${SITE_FILES}/index.html`, '<script type="module" src="app.js"></script>');
writeFileSync(`${SITE_FILES}/callback.html`, '<script>opener.postMessage(location.search, location.origin)</script>');

// The site is a real server, because Playwright answers CORS preflights itself once it intercepts requests.
const hosts = `MAP *.example ${SITE_ADDRESS}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`;
const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--ignore-certificate-errors', '--no-proxy-server', `--host-resolver-rules=${hosts}`],
});
after(() => browser.close());

async function visit(url) {
  const page = await browser.newPage();
  page.context().setDefaultTimeout(60_000);
  await page.goto(url);
  return page;
}

const app = await visit('https://chat.example');
const press = (page, name) => page.getByRole('button', { name }).last().click();

async function openPopup(url) {
  const [popup] = await Promise.all([app.context().waitForEvent('page'), app.evaluate((url) => window.openPopup(url), url)]);
  await popup.getByRole('heading').first().waitFor();
  return popup;
}

async function assertKeepsOpener(popup) {
  assert.ok(await popup.evaluate('opener !== null'), `the popup has lost its opener on the way to ${popup.url()}`);
  assert.equal(await app.evaluate('popup.closed'), false);
}

// challengeFor returns the challenge that a page can read after a call without a token, or "blocked".
const challengeFor = (page) => page.evaluate((url) => fetch(url, { method: 'POST', headers: { 'Content-Type': 'application/json' } })
  .then((response) => response.headers.get('WWW-Authenticate'), () => 'blocked'), endpoint);

step('a site can call only once an owner has listed it', async (t) => {
  assert.equal(await challengeFor(app), 'blocked');
  const owner = await visit(`${LEADER}/console/`);
  await owner.getByLabel('Admin token').fill(ADMIN_TOKEN);
  await owner.getByLabel('Admin token').press('Enter');
  await owner.getByRole('heading', { name: 'Overview' }).waitFor();
  await owner.goto(`${LEADER}/console/providers`);
  await owner.getByText('Edit the origins').click();
  await owner.getByLabel('Origins').fill('https://chat.example');
  await press(owner, 'Preview');
  await press(owner, 'Apply');
  await owner.getByText('Pages at https://chat.example may call').waitFor();
  if (SCREENSHOTS) {
    await owner.getByText('Edit the origins').click();
    await owner.screenshot({ path: `${SCREENSHOTS}/origins.png`, fullPage: true });
  }
  while (await challengeFor(app) === 'blocked') await sleep(50, null, { signal: t.signal }); // until the edge has the change
  assert.match(await challengeFor(app), /resource_metadata=/);
  assert.equal(await challengeFor(await visit('https://other.example')), 'blocked');
});

step('the app gets its code from a popup', async () => {
  async function allow(popup) {
    await popup.locator('[name=login]').fill('kim');
    await popup.locator('[name=password]').fill('any');
    await press(popup, 'Sign-in');
    await press(popup, 'Continue');
    await popup.getByRole('heading', { name: 'Allow this app?' }).waitFor();
    await assertKeepsOpener(popup);
    await press(popup, 'Allow');
  }
  await Promise.all([app.context().waitForEvent('page').then(allow), app.evaluate((url) => window.signIn(url), endpoint)]);
});

step('Kim connects her account in a popup, and the call runs', async () => {
  const link = await app.evaluate(() => window.client.callTool({ name: 'whoami' }).catch((error) => error.data.elicitations[0].url));
  const popup = await openPopup(link);
  await press(popup, 'Agree and continue');
  await press(popup, /^Continue$/);
  await popup.getByRole('heading', { name: 'handbook is connected' }).waitFor();
  await assertKeepsOpener(popup);
  const result = await app.evaluate(() => window.client.callTool({ name: 'whoami' }));
  assert.equal(result.content[0].text, 'kim');
  await app.evaluate(() => window.client.transport.terminateSession());
});

step('error pages keep the opener, and approvals and the console do not', async () => {
  for (const path of ['/oauth/authorize?client_id=none', '/callback?state=none']) await assertKeepsOpener(await openPopup(GATEWAY + path));
  for (const path of ['/approvals', '/console/']) {
    const popup = await openPopup(GATEWAY + path);
    assert.ok(await popup.evaluate('opener === null'), `${path} keeps its opener`);
  }
});

step('a page that keeps its opener cannot be framed', async () => {
  const url = `${GATEWAY}/oauth/authorize?client_id=none`;
  const [request] = await Promise.all([
    app.waitForEvent('requestfailed', (request) => request.url() === url),
    app.evaluate((src) => document.body.append(Object.assign(document.createElement('iframe'), { src })), url),
  ]);
  assert.equal(request.failure().errorText, 'net::ERR_BLOCKED_BY_RESPONSE');
});
