import { createMCPClient } from '@ai-sdk/mcp';
import { generateText, stepCountIs } from 'ai';

export async function ask(model, url, token, prompt) {
  const headers = { Authorization: `Bearer ${token}` };
  const gateway = await createMCPClient({ transport: { type: 'http', url, headers } });
  try {
    const result = await generateText({ model, prompt, tools: await gateway.tools(), stopWhen: stepCountIs(10) });
    return result.text;
  } finally {
    await gateway.close();
  }
}
