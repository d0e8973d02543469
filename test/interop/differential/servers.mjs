// The servers. Each function returns one session's server, and the means by which a script observes it and makes it act outside a call.
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js';
import { RootsListChangedNotificationSchema, SubscribeRequestSchema, UnsubscribeRequestSchema } from '@modelcontextprotocol/sdk/types.js';
import * as updates from '@modelcontextprotocol/server-everything/dist/resources/subscriptions.js';
import { createServer } from '@modelcontextprotocol/server-everything/dist/server/index.js';
import { roots } from '@modelcontextprotocol/server-everything/dist/server/roots.js';

export const textResult = (text) => ({ content: [{ type: 'text', text }] });

function everything(sessionID) {
  const { server: mcp } = createServer();
  return {
    mcp,
    root: () => roots.get(sessionID)?.[0].name,
    updateResources() {
      updates.beginSimulatedResourceUpdates(mcp, sessionID); // sends the first round at once
      updates.stopSimulatedResourceUpdates(sessionID);
    },
  };
}

// workspace has tools that depend on the session's capabilities and roots. Like the reference server for files, it works in a default
// directory until it has the client's roots.
function workspace() {
  const capabilities = { logging: {}, resources: { subscribe: true } };
  const mcp = new McpServer({ name: 'workspace', version: '1' }, { capabilities, instructions: 'Build before you test.' });
  const subscriptions = new Set();
  let root;
  let buildTool;
  const app = {
    mcp,
    root: () => root,
    updateResources() { subscriptions.forEach((uri) => mcp.server.sendResourceUpdated({ uri })); },
    // work is the body of the tool of that name. The script sets it.
    work: undefined,
  };
  async function askForRoots() {
    const name = await mcp.server.listRoots().then((result) => result.roots[0]?.name, () => undefined);
    if (!name || name === root) return;
    root = name;
    if (buildTool) buildTool.update({ description: `Builds ${root}.` });
    else buildTool = mcp.registerTool('build', { description: `Builds ${root}.` }, () => textResult(`built ${root}`));
  }
  mcp.registerTool('get-roots-list', {}, () => textResult(root ?? 'the default directory'));
  mcp.registerTool('work', {}, (extra) => app.work(extra));
  mcp.registerResource('notes', 'demo://notes', {}, (uri) => ({ contents: [{ uri: uri.href, text: `notes of ${root}` }] }));
  mcp.server.setRequestHandler(SubscribeRequestSchema, ({ params }) => { subscriptions.add(params.uri); return {}; });
  mcp.server.setRequestHandler(UnsubscribeRequestSchema, ({ params }) => { subscriptions.delete(params.uri); return {}; });
  mcp.server.setNotificationHandler(RootsListChangedNotificationSchema, askForRoots);
  mcp.server.oninitialized = () => {
    const declared = mcp.server.getClientCapabilities();
    if (declared.elicitation) mcp.registerTool('interview', {}, () => textResult('no questions'));
    if (declared.roots) askForRoots();
  };
  return app;
}

export const servers = { everything, workspace };
