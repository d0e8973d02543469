// This extension takes the place of a model. It lists and calls VS Code's tools when the test asks, over HTTP at TOOL_CALLER_URL.
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const vscode = require('vscode');

const actions = {
  '/tools': () => vscode.lm.tools.map((tool) => tool.name).join('\n'),
  '/call': async (query) => {
    const result = await vscode.lm.invokeTool(query.get('tool'), { input: JSON.parse(query.get('arguments')) });
    return result.content.map((part) => part.value).join('');
  },
};

// The command is repeated because it does nothing until VS Code has read mcp.json.
async function startMCPServer() {
  while (!vscode.lm.tools.some((tool) => tool.name.startsWith('mcp_'))) {
    await vscode.commands.executeCommand('workbench.mcp.startServer', '*').catch(console.error);
    await sleep(500);
  }
}

exports.activate = () => {
  startMCPServer();
  const address = new URL(process.env.TOOL_CALLER_URL);
  createServer(async (request, response) => {
    const url = new URL(request.url, address);
    try {
      response.end(await actions[url.pathname](url.searchParams));
    } catch (error) {
      response.writeHead(500).end(String(error));
    }
  }).listen(address.port, address.hostname);
};
