// node clients.mjs SEED TOKEN URL... reads the lists of server.mjs at each URL, with both versions of the TypeScript SDK.
import assert from 'node:assert/strict';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { Client as Client1 } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport as Transport1 } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { oddLists } from './entries.mjs';

const [seed, token, ...urls] = process.argv.slice(2);
const sent = oddLists(Number(seed));
const info = { name: 'sallyport-interop', version: '1' };
const methods = { tools: 'listTools', prompts: 'listPrompts', resources: 'listResources', resourceTemplates: 'listResourceTemplates' };
const withoutPrefixes = (value) => JSON.parse(JSON.stringify(value).replaceAll(/everything(__|\+)/g, ''));
console.warn = () => {}; // Ajv warns of each unknown format

// readList asks again while a stalled machine makes the gateway answer without the upstream.
async function readList(client, list) {
  for (let attempt = 1; ; attempt++) {
    const result = await client[methods[list]]();
    if (!result._meta?.['sallyport/unavailable'] || attempt === 3) return result[list];
  }
}

async function check(url, client, Transport, wantedResult) {
  const isDirect = url.endsWith('/everything');
  await client.connect(new Transport(new URL(url), { requestInit: { headers: { authorization: `Bearer ${token}` } } }));
  for (const list of Object.keys(methods)) {
    const got = new Map(withoutPrefixes(await readList(client, list)).map((entry) => [entry.name, entry]));
    for (const entry of sent[list]) {
      if (/^plain/.test(entry?.name)) assert.deepEqual(got.get(entry.name), entry);
      if (/^odd/.test(entry?.name)) assert(got.has(entry.name), `${url} lacks ${JSON.stringify(entry)}`);
    }
    // The SDKs cache output schemas by id, so ids could collide in a list of several servers.
    if (list === 'tools') assert.equal([...got.values()].some((tool) => tool.outputSchema?.$id !== undefined), isDirect, `ids at ${url}`);
  }
  const result = await client.callTool({ name: isDirect ? 'array' : 'everything__array', arguments: {} });
  assert.deepEqual(result.structuredContent, wantedResult);
  await client.close();
}

for (const url of urls) {
  const array = ['north', 'south'];
  await check(url, new Client1(info), Transport1, { result: array });
  await check(url, new Client(info, { versionNegotiation: { mode: 'legacy' } }), StreamableHTTPClientTransport, { result: array });
  await check(url, new Client(info, { versionNegotiation: { mode: 'auto' } }), StreamableHTTPClientTransport, array);
}
