import { MCPAdapter } from '@langchain/mcp-adapters';
import { createAgent } from 'langchain';

export async function ask(model, url, token, prompt) {
  const headers = { Authorization: `Bearer ${token}` };
  const servers = { gateway: { url, headers, elicitation: false } };
  const gateway = new MCPAdapter({ servers, prefixToolNameWithServerName: false });
  try {
    const agent = createAgent({ model, tools: await gateway.listTools() });
    const { messages } = await agent.invoke({ messages: prompt });
    return messages.at(-1).text;
  } finally {
    await gateway.close();
  }
}
