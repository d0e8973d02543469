// Serves one framework's function ask over HTTP. All users' runs share the process, as they do in an app.
//
// node serve.mjs FILE PORT, with the model's address in OPENAI_BASE_URL.
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';

const [file, port] = process.argv.slice(2);

// createModel returns the framework's own client for OpenAI's Chat Completions API.
async function createModel() {
  if (file.startsWith('langchain')) {
    const { ChatOpenAI } = await import('@langchain/openai');
    return new ChatOpenAI({ model: 'stub' });
  }
  if (file.startsWith('openai')) {
    const { OpenAIProvider } = await import('@openai/agents');
    return new OpenAIProvider({ useResponses: false }).getModel('stub');
  }
  const { openai } = await import('@ai-sdk/openai');
  return openai.chat('stub');
}

const { ask } = await import(`./${file}`);
const model = await createModel();

createServer(async (request, response) => {
  const { url, token, prompt } = await json(request);
  try {
    response.end(await ask(model, url, token, prompt));
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
}).listen(port, '127.0.0.1', () => console.log('listening'));
