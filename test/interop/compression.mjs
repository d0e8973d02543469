// Calls the tool "report" with the official TypeScript SDK. It prints "progress" for each progress event, and then the result's text.
//
// node compression.mjs URL ERA FORM, where ERA is a protocol version, and FORM is the media type that the response should have
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';

const [url, era, form] = process.argv.slice(2);
const client = new Client({ name: 'sallyport-interop', version: '1' }, era < '2026' ? {} : { versionNegotiation: { mode: 'auto' } });
const requestInit = { headers: { Authorization: `Bearer ${process.env.SALLYPORT_TOKEN}` } };
await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit }));
const options = form === 'text/event-stream' ? { onprogress: () => console.log('progress') } : {};
const { content } = await client.callTool({ name: 'report', arguments: {} }, options);
console.log(content[0].text);
await client.close();
