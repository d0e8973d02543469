// Grace takes a new node to Kim's first call, and types no YAML. first_call_test.go starts the node, the provider and the server.
// With SCREENSHOTS=DIR it saves the pages there, in both themes and at phone width.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, test } from 'node:test';
import { UnauthorizedError } from '@modelcontextprotocol/sdk/client/auth.js';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { chromium } from 'playwright-core';
import { accessibilityFaults, layoutFaults } from './page_checks.mjs';

const { CHROMIUM, GATEWAY, ADMIN_TOKEN, ISSUER, CLIENT_ID, CLIENT_SECRET, SERVER, SCREENSHOTS } = process.env;
const desktop = { width: 1180, height: 740 };
const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--ignore-certificate-errors', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
});
after(() => browser.close());

async function newPage() {
  const context = await browser.newContext({ baseURL: GATEWAY, viewport: desktop });
  context.setDefaultTimeout(60_000);
  return context.newPage();
}

const [grace, kim] = [await newPage(), await newPage()];
let page = grace;
const findings = [];
const sees = (text) => page.getByText(text).filter({ visible: true }).first().waitFor();
const fill = (label, value) => page.getByLabel(label, { exact: true }).fill(value);
const control = (name) => page.getByRole('button', { name, exact: true }).or(page.getByRole('link', { name, exact: true })).first();
const press = (name) => Promise.all([page.waitForEvent('load'), control(name).press('Enter')]);

async function inspect(name) {
  const save = (variant) => SCREENSHOTS && page.screenshot({ path: `${SCREENSHOTS}/first-call-${name}.${variant}.png`, fullPage: true });
  assert.ok(!(await page.content()).includes(CLIENT_SECRET), 'the page contains the client secret');
  const faults = await accessibilityFaults(page);
  for (const colorScheme of SCREENSHOTS ? ['dark', 'light'] : []) {
    await page.emulateMedia({ colorScheme });
    await save(colorScheme);
  }
  await page.setViewportSize({ ...desktop, width: 375 });
  faults.push(...await page.evaluate(layoutFaults));
  await save('phone');
  await page.setViewportSize(desktop);
  findings.push(...faults.map((fault) => `${name}: ${fault}`));
}

// The steps build on each other, so those after a failure are skipped.
let hasFailed = false;
function step(name, run) {
  test(name, (t) => hasFailed ? t.skip() : run(t).catch(async (error) => {
    hasFailed = true;
    throw new Error(`${error.stack}\n${page.url()} shows:\n${await page.locator('body').innerText()}`);
  }));
}

async function signInAtProvider(login) {
  await page.locator('[name=login]').fill(login);
  await page.locator('[name=password]').fill('any');
  await press('Sign-in');
  await press('Continue');
}

// connectApp gives the official SDK the address in the page's install link, and approves its sign-in in the browser.
async function connectApp(t) {
  const link = new URL(await control('Add to VS Code').getAttribute('href'));
  const address = new URL(JSON.parse(decodeURIComponent(link.search.slice(1))).url);
  const callback = createServer((_, response) => response.end('Signed in')).listen(0, '127.0.0.1');
  t.after(() => callback.close());
  await once(callback, 'listening');
  const redirectUrl = `http://127.0.0.1:${callback.address().port}/callback`;
  const saved = {};
  const authProvider = {
    redirectUrl,
    clientMetadata: { client_name: 'Editor', redirect_uris: [redirectUrl], token_endpoint_auth_method: 'none' },
    clientInformation: () => saved.client,
    saveClientInformation: (client) => { saved.client = client; },
    tokens: () => saved.tokens,
    saveTokens: (tokens) => { saved.tokens = tokens; },
    codeVerifier: () => saved.verifier,
    saveCodeVerifier: (verifier) => { saved.verifier = verifier; },
    redirectToAuthorization: (url) => page.goto(url.href),
  };
  const newClient = () => new Client({ name: 'editor', version: '1' });
  const refused = new StreamableHTTPClientTransport(address, { authProvider });
  await assert.rejects(newClient().connect(refused), UnauthorizedError);
  await control('Approve').press('Enter');
  await page.waitForURL((url) => url.href.startsWith(redirectUrl));
  await refused.finishAuth(new URL(page.url()).searchParams.get('code'));
  const app = newClient();
  t.after(() => app.close());
  await app.connect(new StreamableHTTPClientTransport(address, { authProvider }));
  return app;
}

step('Grace confirms the address', async () => {
  await page.goto('/console/');
  await page.locator('[name=token]').fill(ADMIN_TOKEN);
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')]);
  await press('set up sign-in');
  await inspect('address');
  await press('Preview');
  await press('Apply');
  await sees('The address is saved.');
  await inspect('recipes');
});

step('the test finds her mistake in the issuer, and the form keeps the secret', async () => {
  await press('Another provider');
  await sees(`${GATEWAY}/callback`);
  await fill('Issuer', `${ISSUER}/`);
  await fill('Client id', CLIENT_ID);
  await fill('Client secret', CLIENT_SECRET);
  await control('Test the issuer').click();
  await sees(`exactly "${ISSUER}"`);
  await fill('Issuer', ISSUER);
  await control('Test the issuer').click();
  await sees('The issuer works.');
  await page.getByText('More options').click();
  await inspect('form');
  await press('Preview');
  await sees('kind: IdentityProvider');
  await inspect('preview');
  await press('Apply');
  await sees('Nobody has signed in yet.');
});

step('her first sign-in shows the id and groups that arrived', async () => {
  [page] = await Promise.all([page.context().waitForEvent('page'), control('Try a sign-in').click()]);
  await signInAtProvider('grace');
  await page.close();
  page = grace;
  await sees('corp#grace');
  await sees('corp#<b>R&D</b>');
  await inspect('provider');
});

step('she adds a server, and gives it to a group that she is not in', async () => {
  await press('Upstreams');
  await fill('URL of the MCP endpoint', SERVER);
  await press('Preview');
  await press('Add upstream');
  await press('Give access');
  await fill('Group', 'engineering');
  await press('Preview');
  await press('Apply');
  await sees('now has access');
  await page.goto('/servers');
  await sees('You do not have access to any server yet.');
});

const greeting = { name: 'echo__echo', arguments: { text: 'hello' } };
const echoed = createHash('sha256').update('hello').digest('hex');

step('Kim signs in, sets up an app and calls a tool', async (t) => {
  page = kim;
  await page.goto('/');
  await signInAtProvider('kim');
  await press('Set up all your servers at once');
  const app = await connectApp(t);
  assert.equal((await app.callTool(greeting)).content[0].text, echoed);
});

step('the settings with search reach the same tool', async (t) => {
  await page.goto('/servers');
  await press('Set up echo');
  await press('Use search instead');
  await inspect('search');
  const app = await connectApp(t);
  assert.deepEqual((await app.listTools()).tools.map((tool) => tool.name).sort(), ['call_tool', 'find_tools']);
  assert.equal((await app.callTool({ name: 'call_tool', arguments: greeting })).content[0].text, echoed);
});

test('the pages are accessible and fit a phone', () => assert.deepEqual(findings, []));
