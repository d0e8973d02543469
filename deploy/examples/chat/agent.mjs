// The agent gives the model the user's tools, and makes the calls that the model asks for.
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { complete } from './model.mjs';
import { gateway } from './settings.mjs';

const instructions = 'You help an employee with the tools that you are given. If a tool fails, say why. The app shows any link for you.';
const maxSteps = 8;
const rememberedTurns = 20;
const callTimeout = 120_000; // must exceed the cluster's approvalWait

// Chat is one user's conversation.
export class Chat {
  // A turn has the messages for the model, and the entries that the page shows.
  turns = [];
  isBusy = false;
  #ending = new AbortController();

  constructor(user) {
    this.user = user;
  }

  // end stops a run, so that the agent does not go on acting for a user who has signed out.
  end() {
    this.#ending.abort();
  }

  // answer never rejects: a failure becomes an entry of the turn.
  async answer(text) {
    const turn = { messages: [{ role: 'user', content: text }], entries: [{ kind: 'user', text }] };
    this.turns = [...this.turns, turn].slice(-rememberedTurns);
    this.isBusy = true;
    // Each run has its own client. A shared one would carry one user's token and tools into another's run.
    const client = new Client({ name: 'chat', version: '1' }, { versionNegotiation: { mode: 'auto' } });
    try {
      const authProvider = { token: () => this.user.token() };
      await client.connect(new StreamableHTTPClientTransport(new URL('/mcp', gateway), { authProvider }));
      await this.#run(client, turn);
    } catch (error) {
      console.error(`a run failed: ${error.message}`);
      turn.entries.push({ kind: 'failure', text: 'The agent could not finish. The log of the app says why.' });
    } finally {
      this.isBusy = false;
      await client.close().catch(() => {});
    }
  }

  async #run(client, turn) {
    const { signal } = this.#ending;
    const { tools } = await client.listTools();
    for (let step = 0; step < maxSteps; step++) {
      const reply = await complete([{ role: 'system', content: instructions }, ...this.turns.flatMap((t) => t.messages)], tools, signal);
      turn.messages.push(reply);
      if (reply.content) turn.entries.push({ kind: 'assistant', text: reply.content });
      if (!reply.tool_calls?.length) return;
      for (const call of reply.tool_calls) {
        const entry = { kind: 'call', text: `${call.function.name} ${call.function.arguments}` };
        turn.entries.push(entry);
        const result = await callTool(client, call.function, signal);
        signal.throwIfAborted();
        // Only this link becomes a button. The gateway has made it, while a link in a tool's or the model's text could lead anywhere.
        entry.failure = result._meta?.['sallyport/error'];
        const content = result.content.filter((part) => part.type === 'text').map((part) => part.text).join('\n');
        turn.messages.push({ role: 'tool', tool_call_id: call.id, content });
      }
    }
    throw new Error(`the model still called tools after ${maxSteps} steps`);
  }
}

// callTool returns every failure as a result, because the model needs an answer to each of its calls.
async function callTool(client, { name, arguments: json }, signal) {
  const failure = (text) => ({ isError: true, content: [{ type: 'text', text }] });
  let input;
  try {
    input = JSON.parse(json || '{}');
  } catch {
    return failure('The call was not made, because its arguments are not JSON.');
  }
  try {
    return await client.callTool({ name, arguments: input }, { timeout: callTimeout, signal });
  } catch (error) {
    return failure(`The call failed: ${error.message}. It may have run, so ask the user before you repeat it.`);
  }
}
