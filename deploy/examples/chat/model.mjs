// With MODEL, the app uses that model through OpenAI's Chat Completions API, which many other providers and local servers offer too.
import OpenAI from 'openai';
import { completeByScript } from './script.mjs';
import { modelName } from './settings.mjs';

const openai = modelName && new OpenAI(); // reads OPENAI_API_KEY and OPENAI_BASE_URL

// complete returns the model's next message.
export async function complete(messages, tools, signal) {
  if (!openai) return completeByScript(messages, tools);
  const functions = tools.map(({ name, description, inputSchema }) => ({
    type: 'function',
    function: { name, description, parameters: inputSchema },
  }));
  const request = { model: modelName, messages, tools: tools.length ? functions : undefined };
  const { choices } = await openai.chat.completions.create(request, { signal });
  return choices[0].message;
}
