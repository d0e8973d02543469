// An MCP server of the TypeScript SDK behind better-auth's MCP plugin. Its tool whoami returns the name of the token's user, and the
// token's expiry in Unix seconds. better-auth has no pages, so a test posts what an application's pages would.
//
// node better_auth.mjs PORT TOKEN_SECONDS
import { randomBytes } from 'node:crypto';
import { createServer } from 'node:http';
import { DatabaseSync } from 'node:sqlite';
import { mcp, requireMcpAuth } from '@better-auth/mcp';
import { createMcpHandler, McpServer } from '@modelcontextprotocol/server';
import { betterAuth } from 'better-auth';
import { getMigrations } from 'better-auth/db/migration';
import { toNodeHandler } from 'better-auth/node';
import { jwt } from 'better-auth/plugins';

const [port, accessTokenExpiresIn] = process.argv.slice(2).map(Number);
const baseURL = `http://127.0.0.1:${port}`;
const resource = `${baseURL}/mcp`;

const options = {
  baseURL,
  secret: randomBytes(32).toString('hex'),
  database: new DatabaseSync(':memory:'),
  telemetry: { enabled: false },
  emailAndPassword: { enabled: true },
  plugins: [
    jwt(),
    mcp({
      loginPage: '/login',
      consentPage: '/consent',
      resource,
      accessTokenExpiresIn,
      allowDynamicClientRegistration: true,
      allowUnauthenticatedClientRegistration: true,
    }),
  ],
};
const { runMigrations } = await getMigrations(options);
await runMigrations();
const auth = betterAuth(options);

function newServer({ authInfo }) {
  const server = new McpServer({ name: 'notes', version: '1' });
  server.registerTool('whoami', {}, () => {
    const { sub, exp } = authInfo.extra;
    const { name } = options.database.prepare('select name from user where id = ?').get(sub);
    return { content: [{ type: 'text', text: `${name} ${exp}` }] };
  });
  return server;
}

const handler = createMcpHandler(newServer, { legacy: 'reject' });
const serveMCP = requireMcpAuth(auth, (request, claims) => handler.fetch(request, { authInfo: { extra: claims } }), { resource });
const route = (request) => (request.url === resource ? serveMCP(request) : auth.handler(request));
createServer(toNodeHandler(route)).listen(port, '127.0.0.1');
