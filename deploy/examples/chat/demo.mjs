// Runs the app against "sallyport demo", and does what an administrator would do for it. An app of your own does not need this file.
//
// node demo.mjs [DIR], where DIR is the directory of a demo that is running already.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';

const built = join(import.meta.dirname, '../../../bin/sallyport');
const program = existsSync(built) ? built : 'sallyport';

// The demo and the app stop together.
const stopping = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stopping.abort());

function start(command, args, env, stdout) {
  const child = spawn(command, args, { env: { ...process.env, ...env }, stdio: ['ignore', stdout, 'inherit'], signal: stopping.signal });
  child.on('error', (error) => stopping.signal.aborted || fail(`${error.message}: run "make build", or put sallyport on the PATH`));
  child.on('close', (status) => (status ? fail(`${command} ended with status ${status}`) : stopping.abort()));
  return child;
}

function fail(message) {
  if (stopping.signal.aborted) return;
  console.error(message);
  process.exitCode = 1;
  stopping.abort();
}

// startDemo returns the directory of a new demo. The demo writes finance.token there when its tour is over.
async function startDemo() {
  console.log('Starting sallyport demo, which first runs its tour...');
  const parent = mkdtempSync(join(tmpdir(), 'chat-'));
  start(program, ['demo'], { TMPDIR: parent }, 'ignore').on('close', () => rmSync(parent, { recursive: true, force: true }));
  for (;;) {
    const dir = readdirSync(parent).find((name) => existsSync(join(parent, name, 'finance.token')));
    if (dir) return join(parent, dir);
    await setTimeout(100, undefined, { signal: stopping.signal });
  }
}

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return port;
}

// register adds the app to the demo's identity provider (RFC 7591).
async function register(issuer, appURL) {
  const response = await fetch(`${issuer}/oauth/register`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify({ client_name: 'Chat', redirect_uris: [`${appURL}callback`] }),
  });
  if (!response.ok) throw new Error(`the demo's identity provider did not register the app: ${await response.text()}`);
  return response.json();
}

try {
  const dir = process.argv[2] ? resolve(process.argv[2]) : await startDemo();
  // The variables of another cluster must not redirect these commands.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('SALLYPORT_')));
  const sallyport = (args, input) =>
    execFileSync(program, [...args, '--data-dir', join(dir, 'node')], { encoding: 'utf8', env, input, stdio: 'pipe' });
  const spec = (kind, name) => JSON.parse(sallyport(['get', kind, name, '-o', 'json'])).spec;

  const { issuer } = spec('identityprovider', 'corp');
  const { publicURL } = spec('cluster', 'default');
  const appURL = `http://127.0.0.1:${process.env.PORT || (await freePort())}/`;
  const client = await register(issuer, appURL);
  const settings = { APP_URL: appURL, OIDC_ISSUER: issuer, OIDC_CLIENT_ID: client.client_id, OIDC_CLIENT_SECRET: client.client_secret };
  const resources = readFileSync(join(import.meta.dirname, 'resources.yaml'), 'utf8');
  sallyport(['apply', '-f', '-'], resources.replace(/\$\{(\w+)\}/g, (_, name) => settings[name]));

  console.log(`
The demo's files are in ${dir}
Sign in as Kim, and try the three examples. Accept the demo's certificate when the browser asks.
In a private window, sign in as Grace, who approves Kim's payment at ${publicURL}/approvals
Ctrl-C stops the app.
`);
  start(process.execPath, [join(import.meta.dirname, 'server.mjs')], {
    ...settings,
    SALLYPORT_ADDR: publicURL,
    SALLYPORT_AGENT: 'Chat',
    SALLYPORT_TOKEN: sallyport(['token', 'issue', '--agent', 'Chat']).trim(),
    NODE_EXTRA_CA_CERTS: join(dir, 'node/ca.pem'),
  }, 'inherit');
} catch (error) {
  fail(error.message);
}
