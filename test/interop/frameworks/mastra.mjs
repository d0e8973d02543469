import { Agent } from '@mastra/core/agent';
import { MCPClient } from '@mastra/mcp';

export async function ask(model, url, token, prompt) {
  const requestInit = { headers: { Authorization: `Bearer ${token}` } };
  const servers = { gateway: { url: new URL(url), requestInit, connectTimeout: 30_000 } };
  const client = new MCPClient({ id: crypto.randomUUID(), servers, registerProcessHooks: false });
  try {
    const { toolsets, errors } = await client.listToolsetsWithErrors();
    if (errors.gateway) throw new Error(errors.gateway);
    const agent = new Agent({ id: 'assistant', name: 'Assistant', instructions: 'Help the user.', model });
    return (await agent.generate(prompt, { toolsets, maxSteps: 10 })).text;
  } finally {
    await client.disconnect();
  }
}
