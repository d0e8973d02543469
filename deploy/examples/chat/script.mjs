// The scripted model stands in for a real one. It knows three requests, and repeats what a tool has said if that is not data.
import { randomUUID } from 'node:crypto';

const money = (cents) => (cents / 100).toFixed(2);

const script = [
  {
    example: 'What is on my calendar?',
    pattern: /calendar/i,
    tool: 'calendar__list_appointments',
    connectTool: 'calendar__connect_calendar',
    input: () => ({}),
    describe: ({ appointments }) => appointments.map(({ at, what }) => `${at} ${what}`).join('\n'),
  },
  {
    example: 'Show the payroll ledger',
    pattern: /(\w+) ledger/i,
    tool: 'accounting__query_ledger',
    input: ([, account]) => ({ account, limit: 3 }),
    describe: ({ rows }) => rows.map((row) => `${row.date} ${row.counterparty}: ${row.memo}`).join('\n'),
  },
  {
    example: 'Pay 2500 for a new sail',
    pattern: /pay (\d+) for (.+)/i,
    tool: 'accounting__write_transaction',
    input: ([, amount, memo]) => ({ account: 'travel', amount: -100 * amount, memo }),
    describe: ({ id, amount, memo }) => `Booked ${money(-amount)} for ${memo}, as ${id}.`,
  },
];

export const examples = script.map((line) => line.example);

export function completeByScript(messages, tools) {
  const request = messages.findLast((message) => message.role === 'user').content;
  const line = script.findLast(({ pattern }) => pattern.test(request));
  if (!line) return { role: 'assistant', content: `I am a script, and know only requests like these:\n${examples.join('\n')}` };

  const last = messages.at(-1);
  if (last.role === 'tool') {
    return { role: 'assistant', content: last.content.startsWith('{') ? line.describe(JSON.parse(last.content)) : last.content };
  }
  // Until the user has connected an account, its server lists only a tool that returns the link.
  const name = tools.some((tool) => tool.name === line.connectTool) ? line.connectTool : line.tool;
  const call = { name, arguments: JSON.stringify(line.input(request.match(line.pattern))) };
  return { role: 'assistant', content: null, tool_calls: [{ id: randomUUID(), type: 'function', function: call }] };
}
