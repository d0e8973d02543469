// Scene is one client session and its session at the server, with the states for which steps wait.
import { setTimeout as sleep } from 'node:timers/promises';
import { Editor } from './editor.mjs';
import { merged, usingMethods } from './permitted.mjs';

// patience bounds a wait, in milliseconds. Only a failing script waits this long.
const patience = 30_000;

export async function until(state, isReached) {
  for (const began = performance.now(); !isReached(); await sleep(5)) {
    if (performance.now() - began > patience) throw new Error(`waited in vain until ${state}`);
  }
}

export class Scene {
  subscriptions = new Set();
  #firstSession;

  constructor(recorder, route, random) {
    this.recorder = recorder;
    this.random = random;
    this.isMerged = route.at === merged;
    this.editor = new Editor(route, random.name('project'), () => recorder.moment);
    this.#firstSession = recorder.sessions.length;
  }

  // server is the client's own session at the server. At /mcp there is none before the first use.
  get server() { return this.isMerged ? this.#usedSessions[0] : this.recorder.sessions[this.#firstSession]; }

  get isUsed() { return this.#usedSessions.length > 0; }

  get #usedSessions() {
    const opened = this.recorder.sessions.slice(this.#firstSession);
    return opened.filter(({ seen }) => usingMethods.some((method) => seen.bodies(method).length));
  }

  async open() {
    await this.editor.client.connect(this.editor.transport);
    // A direct client would race with the server's question for roots. A person's first call comes later.
    if (!this.isMerged) await this.settle();
    await this.editor.list();
  }

  // use makes the session's first call, unless a step has made it.
  async use() {
    if (!this.isUsed) await this.editor.call('get-roots-list');
    await this.settle();
  }

  async settle() {
    const { editor, server } = this;
    await until('the client has a stream', () => editor.hasStream);
    if (!server) return;
    await until('the server has a stream', () => server.hasStream);
    await until('the server has the present roots', () => server.app.root() === editor.root);
    if (this.recorder.script.server === 'workspace') {
      const isForRoots = ({ description }) => description === `Builds ${editor.root}.`;
      await until('the client has the tool for its roots', () => editor.tools.some(isForRoots));
    }
    await editor.listing;
  }

  // expect runs an action, and waits until the client has received that many more messages with the method.
  async expect(count, method, action) {
    const received = () => this.editor.seen.bodies(method).length;
    const wanted = received() + count;
    await action();
    await until(`the client has received ${method} ${count} times`, () => received() >= wanted);
  }

  untilLogged(data) {
    return until(`the client has the log "${data}"`, () => this.editor.seen.bodies('notifications/message').some((m) => m.data === data));
  }

  log(level, data) { return this.server.app.mcp.sendLoggingMessage({ level, logger: 'session', data }, this.server.id); }

  // flush waits for a log to pass the session's stream, so that earlier messages have arrived too, even unwanted ones.
  async flush() {
    const data = this.random.name('flush');
    await this.log('emergency', data);
    await this.untilLogged(data);
  }

  // close ends the session, and returns the events of both sides.
  async close() {
    await this.use();
    await this.flush();
    const { editor, server } = this;
    await editor.listing;
    const events = [editor, ...this.#usedSessions].flatMap(({ seen }) => seen.events);
    await editor.transport.terminateSession();
    await editor.client.close();
    await until("the server's session has ended", () => server.hasEnded);
    // server-everything puts the session's id into its logs, and random ids into its errors.
    return JSON.parse(JSON.stringify(events).replaceAll(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/g, 'UUID'));
  }
}
