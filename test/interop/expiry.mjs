// Makes calls with both major versions of the MCP TypeScript SDK. After a 401, each gets a new access token and repeats its request.
//
// node expiry.mjs ENDPOINT SECRETS ROUNDS, where SECRETS is a URL that returns a new client secret.
import * as v2 from '@modelcontextprotocol/client';
import { ClientCredentialsProvider } from '@modelcontextprotocol/sdk/client/auth-extensions.js';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';

const v1 = { Client, ClientCredentialsProvider, StreamableHTTPClientTransport };
const [endpoint, secrets, rounds] = process.argv.slice(2);
const url = new URL(endpoint);

async function pay(version, sdk, options) {
  class Provider extends sdk.ClientCredentialsProvider {
    async clientInformation() {
      return { ...super.clientInformation(), client_secret: await (await fetch(secrets)).text() };
    }
  }
  const authProvider = new Provider({ clientId: 'ConformanceAgent', clientSecret: 'replaced', expectedIssuer: url.origin });
  const client = new sdk.Client({ name: 'sallyport-interop', version }, options);
  await client.connect(new sdk.StreamableHTTPClientTransport(url, { authProvider }));
  const tokens = new Set();
  for (let round = 0; round < Number(rounds); round++) {
    const { content } = await client.callTool({ name: 'pay', arguments: { text: `${version}-${round}` } });
    console.log(content[0].text);
    tokens.add(authProvider.tokens().access_token);
  }
  await client.close();
  if (tokens.size === 1) {
    throw new Error(`${version} never had to renew its token`);
  }
}

await Promise.all([pay('v1', v1), pay('v2', v2, { versionNegotiation: { mode: 'auto' } })]);
