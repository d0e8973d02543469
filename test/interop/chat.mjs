// Kim and Grace use deploy/examples/chat, first with its scripted model and then with a stub of a model's API. chat_test.go starts this.
// With SCREENSHOTS=DIR it saves pictures of the pages there.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { chromium } from 'playwright-core';

const { CHROMIUM, REPOSITORY, SCREENSHOTS } = process.env;
const example = `${REPOSITORY}/deploy/examples/chat`;

const started = [];
after(() => started.forEach((child) => child.kill()));

// startApp runs what "npm run demo" runs, and returns once the app listens.
async function startApp(args, env) {
  const child = spawn(process.execPath, ['demo.mjs', ...args], {
    cwd: example,
    env: { ...process.env, MODEL: '', PORT: '', ...env },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  started.push(child);
  let dir;
  for await (const line of createInterface(child.stdout)) {
    dir ??= line.match(/files are in (.+)/)?.[1];
    const url = line.match(/app is at (.+)/)?.[1];
    if (url) return { child, dir, url };
  }
  assert.fail('the app ended without printing its address');
}

const [app, browser] = await Promise.all([startApp([]), chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--ignore-certificate-errors', '--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
})]);
after(() => browser.close());

const sallyport = (args, input) =>
  execFileSync(`${REPOSITORY}/bin/sallyport`, [...args, '--data-dir', `${app.dir}/node`], { encoding: 'utf8', input });
const cluster = JSON.parse(sallyport(['get', 'cluster', 'default', '-o', 'json']));
const gateway = cluster.spec.publicURL;
const setApprovalWait = (approvalWait) => sallyport(['apply', '-f', '-'], JSON.stringify({
  apiVersion: 'sallyport/v1', kind: 'Cluster', metadata: { name: 'default' }, spec: { ...cluster.spec, approvalWait },
}));

// newUser returns a person with a browser profile of their own.
async function newUser(name, viewport) {
  const page = await browser.newPage({ viewport });
  page.setDefaultTimeout(60_000);
  const press = (name) => page.getByRole('button', { name }).or(page.getByRole('link', { name })).last().click();
  const sees = (text) => page.getByText(text).last().waitFor().catch(async () => {
    assert.fail(`${name} does not see "${text}" at ${page.url()}:\n${await page.locator('body').innerText()}`);
  });
  return {
    page, press, sees,
    async signIn(url) {
      await page.goto(url);
      await press('Sign in');
      await press(`Agree as ${name}`);
      await sees('Sign out');
    },
    async connect(link) {
      await press(link);
      await press(`Agree as ${name}`);
      await press('Agree and continue');
      await press(`Agree as ${name}`);
      await sees('calendar is connected');
      assert.equal(page.url(), `${app.url}?upstream=calendar`);
    },
    async say(text) {
      await page.getByLabel('Message').fill(text);
      await press('Send');
    },
    async picture(label) {
      await page.waitForLoadState();
      if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/chat-${label}.png`, fullPage: true });
    },
  };
}

const kim = await newUser('Kim', { width: 900, height: 600 });
const grace = await newUser('Grace', { width: 375, height: 740 });

test('Kim connects her calendar by the button, and returns', async () => {
  await kim.signIn(app.url);
  await kim.picture('signed-in');
  await kim.connect('Connect calendar');
  await kim.press('What is on my calendar?');
  await kim.sees('Welcome, with IT');
});

test('Grace connects hers by the link of a call, and sees only her own appointments', async () => {
  await grace.signIn(app.url);
  await grace.press('What is on my calendar?');
  await grace.sees('Connect your account');
  await grace.picture('connect');
  await grace.connect('Connect your account');
  await grace.press('What is on my calendar?');
  await grace.sees('Lunch with Howard');
  assert.doesNotMatch(await grace.page.content(), /Welcome, with IT/);
});

test('the payroll ledger is denied to Kim, but not to Grace', async () => {
  await kim.press('Show the payroll ledger');
  await kim.sees('Error 1001');
  await kim.sees('is not allowed to call');
  await grace.press('Show the payroll ledger');
  await grace.sees('City of Westhaven');
  await grace.picture('phone');
});

test('a large payment waits until Grace approves it, and markup in it stays text', async () => {
  const memo = '<img src=x> <a href="/login">a sail</a>';
  setApprovalWait('2m');
  await kim.say(`Pay 2500 for ${memo}`);
  await kim.sees('Working.');
  await kim.picture('waiting');
  const request = grace.page.locator('main a[href*="/approvals/"]');
  await grace.page.goto(`${gateway}/approvals`);
  for (const deadline = Date.now() + 60_000; !(await request.count()) && Date.now() < deadline;) await grace.page.reload();
  await request.first().click();
  await grace.press('Approve this one call');
  await kim.sees(`Booked 2500.00 for ${memo}`);
  assert.equal(await kim.page.locator('.entries').locator('img, a').count(), 0);
});

test('after the wait Kim gets the link, and asks again once Grace has approved', async () => {
  setApprovalWait('1s');
  await kim.press('Pay 2500 for a new sail');
  await grace.page.goto(await kim.page.getByRole('link', { name: 'Open the request for approval' }).getAttribute('href'));
  await grace.press('Approve this one call');
  await grace.sees('Approved by Grace');
  await kim.press('Pay 2500 for a new sail');
  await kim.sees('Booked 2500.00 for a new sail');
  await kim.picture('conversation');
});

test('a large credit needs approval too', () => {
  writeFileSync(`${app.dir}/kim.token`, sallyport(['token', 'issue', '--agent', 'Chat', '--user', 'corp#kim']));
  const input = ['account=travel', 'amount=250000', 'memo=a credit'];
  const call = ['call', '--token-file', `${app.dir}/kim.token`, 'accounting/write_transaction', ...input];
  const env = { ...process.env, SALLYPORT_ADDR: gateway, SALLYPORT_CACERT: `${app.dir}/node/ca.pem` };
  const { stdout, stderr } = spawnSync(`${REPOSITORY}/bin/sallyport`, call, { encoding: 'utf8', env, timeout: 60_000 });
  assert.match(stdout + stderr, /needs approval/);
});

test('a form without its token and a callback with the wrong state are refused, and signing out ends the session', async () => {
  const { request } = kim.page;
  assert.equal((await request.post(`${app.url}messages`, { form: { text: 'Pay 1 for nothing' } })).status(), 403);
  // The code and its verifier are valid, so only the state can be the reason.
  const signIn = new URL((await request.get(`${app.url}login`, { maxRedirects: 0 })).headers().location);
  signIn.searchParams.set('state', 'other');
  await kim.page.goto(signIn.href);
  await kim.press('Agree as Kim');
  await kim.sees('The sign-in was cancelled or refused.');
  await kim.press('Start again');
  await kim.sees('Sign out');

  const cookies = await kim.page.context().cookies();
  await kim.press('Sign out');
  await kim.sees('Sign in');
  await kim.page.context().addCookies(cookies);
  await kim.page.reload();
  assert.doesNotMatch(await kim.page.content(), /Kim/);
});

test('the program in "Build an agent" acts for each user', () => {
  const page = readFileSync(`${REPOSITORY}/docs/start/build-an-agent.md`, 'utf8');
  const program = page.match(/`call\.mjs`:\s+```js\n(.+?)```/s)[1].replace('https://gateway.example', gateway);
  for (const [user, appointment] of [['kim', /Welcome, with IT/], ['grace', /Lunch with Howard/]]) {
    writeFileSync(`${app.dir}/user.token`, sallyport(['token', 'issue', '--agent', 'Chat', '--user', `corp#${user}`]));
    const args = ['--input-type=module', '-', `${app.dir}/user.token`, 'calendar__list_appointments'];
    const env = { ...process.env, NODE_EXTRA_CA_CERTS: `${app.dir}/node/ca.pem` };
    assert.match(execFileSync(process.execPath, args, { cwd: example, env, input: program, encoding: 'utf8' }), appointment);
  }
});

test('a real model gets the tools and their results but no token, also after the token has been renewed', async (t) => {
  const requests = [];
  const model = createServer(async (request, response) => {
    const body = await json(request);
    requests.push({ path: request.url, key: request.headers.authorization, ...body });
    const last = body.messages.at(-1);
    if (last.content === 'Take your time') return model.emit('held', response);
    const call = { id: 'call-1', type: 'function', function: { name: 'calendar__list_appointments', arguments: '{}' } };
    const message = last.role === 'tool' ? { content: `The stub read ${last.content}` } : { content: null, tool_calls: [call] };
    response.setHeader('Content-Type', 'application/json');
    response.end(JSON.stringify({ choices: [{ message: { role: 'assistant', ...message } }] }));
  }).listen(0, '127.0.0.1');
  t.after(() => model.close().closeAllConnections());
  await once(model, 'listening');

  // Tokens last at least a minute. The clock that user.mjs reads gains a minute at each reading, so the app renews for every request.
  const hurry = `const { now } = Date;
    let gained = 0;
    Date.now = () => now() + (new Error().stack.split('\\n')[2]?.includes('/user.mjs') ? (gained += 60_000) : 0);`;
  const second = await startApp([app.dir], {
    MODEL: 'stub', OPENAI_API_KEY: 'stub-key', OPENAI_BASE_URL: `http://127.0.0.1:${model.address().port}/v1`,
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(hurry)}`,
  });
  t.after(() => second.child.kill());
  await grace.signIn(second.url);
  const pages = await Promise.all([1, 2, 3].map(() => grace.page.request.get(second.url)));
  assert.deepEqual(pages.map((page) => page.status()), [200, 200, 200], 'concurrent requests must not spend a refresh token twice');
  await grace.say('Am I free for lunch?');
  await grace.sees(/The stub read .*Lunch with Howard/);

  const [{ path, key, model: name, tools }, { messages }] = requests;
  assert.deepEqual([path, key, name], ['/v1/chat/completions', 'Bearer stub-key', 'stub']);
  assert.deepEqual(tools.map((tool) => tool.function.name).sort(), ['accounting__query_ledger', 'calendar__list_appointments']);
  assert.equal(messages.at(-1).tool_call_id, 'call-1');
  assert.doesNotMatch(JSON.stringify(requests), /spt_|eyJ/);

  // Signing out ends a run that waits for the model.
  const signal = AbortSignal.timeout(60_000);
  const [[held]] = await Promise.all([once(model, 'held', { signal }), grace.say('Take your time')]);
  await grace.sees('Working.');
  await Promise.all([once(held, 'close', { signal }), grace.press('Sign out')]);
  await grace.signIn(second.url);

  sallyport(['revoke', 'user', 'corp#grace', '--wait']);
  await grace.page.goto(second.url);
  await grace.sees(/Your (sign-in|access) has ended/);
});

test('stopping the app stops the demo, and leaves no files', async () => {
  app.child.kill('SIGINT');
  assert.deepEqual(await once(app.child, 'exit'), [0, null]);
  assert.ok(!existsSync(app.dir));
});
