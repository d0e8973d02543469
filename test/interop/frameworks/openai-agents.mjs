import { Agent, getAllMcpTools, MCPServerStreamableHttp, run } from '@openai/agents';

export async function ask(model, url, token, prompt) {
  const gateway = new MCPServerStreamableHttp({
    url,
    requestInit: { headers: { Authorization: `Bearer ${token}` } },
    clientSessionTimeoutSeconds: 60,
    errorFunction: ({ error }) => error.message,
  });
  await gateway.connect();
  try {
    const agent = new Agent({ name: 'Assistant', model, tools: await getAllMcpTools([gateway]) });
    return (await run(agent, prompt)).finalOutput;
  } finally {
    await gateway.close();
  }
}
