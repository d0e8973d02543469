// node server.mjs SEED serves the lists of entries.mjs in MCP 2026-07-28, and prints its URL. Every tool returns an array.
// It uses no SDK, which would refuse to send such lists.
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { oddLists } from './entries.mjs';

const { tools, prompts, resources, resourceTemplates } = oddLists(Number(process.argv[2]));
const cached = { ttlMs: 600000, cacheScope: 'private' };
const results = {
  'server/discover': { ...cached, supportedVersions: ['2026-07-28'], capabilities: { tools: {}, prompts: {}, resources: {} } },
  'tools/list': { ...cached, tools },
  'prompts/list': { ...cached, prompts },
  'resources/list': { ...cached, resources },
  'resources/templates/list': { ...cached, resourceTemplates },
  'tools/call': { content: [], structuredContent: ['north', 'south'] },
};
const server = createServer(async (request, response) => {
  const { id, method } = await json(request).catch(() => ({}));
  const result = results[method];
  const reply = result ? { result: { resultType: 'complete', ...result } } : { error: { code: -32601, message: 'Method not found' } };
  response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify({ jsonrpc: '2.0', id, ...reply }));
}).listen(0, '127.0.0.1', () => console.log(`Server URL: http://127.0.0.1:${server.address().port}/mcp`));
