// LangChain with its default, elicitation: a link pauses the run and goes to the app, not to the model. That needs a checkpointer.
import { MemorySaver } from '@langchain/langgraph';
import { MCPAdapter } from '@langchain/mcp-adapters';
import { createAgent } from 'langchain';

export async function ask(model, url, token, prompt) {
  const headers = { Authorization: `Bearer ${token}` };
  const gateway = new MCPAdapter({ servers: { gateway: { url, headers } }, prefixToolNameWithServerName: false });
  try {
    const agent = createAgent({ model, tools: await gateway.listTools(), checkpointer: new MemorySaver() });
    const result = await agent.invoke({ messages: prompt }, { configurable: { thread_id: crypto.randomUUID() } });
    const links = (result.__interrupt__ ?? []).flatMap(({ value }) => Object.values(value.requests));
    return links.map((link) => `${link.message} ${link.url}`).join('\n') || result.messages.at(-1).text;
  } finally {
    await gateway.close();
  }
}
