// The HTTP front of a server. It records each session's messages before it passes them to the SDK's transport.
import { randomUUID } from 'node:crypto';
import { json } from 'node:stream/consumers';
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js';
import { servers } from './servers.mjs';
import { Transcript } from './transcript.mjs';

// sessionStream is how the SDK ends its name for the GET stream in the event store.
const sessionStream = '-000000000000';

export class Recorder {
  sessions = [];
  moment = {};

  constructor(script) { this.script = script; }

  async serve(request, response) {
    const message = request.method === 'POST' ? await json(request) : undefined;
    const id = request.headers['mcp-session-id'];
    let session = this.sessions.find((known) => known.id === id && !known.hasEnded);
    if (message?.method === 'initialize') {
      session = new ServerSession(this.script, () => this.moment);
      this.sessions.push(session);
      await session.app.mcp.connect(session.transport);
    }
    if (session) await session.serve(request, response, message);
    else response.writeHead(id ? 404 : 400).end();
  }
}

class ServerSession {
  id = randomUUID();
  hasEnded = false;
  subscriptions = new Set();
  // streamGate is a promise that delays GET requests, if set.
  streamGate;
  #streams = new Set();
  #firstStream = Promise.withResolvers();

  constructor({ server, isResumable }, describeMoment) {
    this.app = servers[server](this.id);
    this.seen = new Transcript('server', describeMoment);
    const eventStore = isResumable ? new EventStore() : undefined;
    this.transport = new StreamableHTTPServerTransport({ sessionIdGenerator: () => this.id, eventStore, retryInterval: 20 });
    const send = this.transport.send.bind(this.transport);
    this.transport.send = async (message, options) => {
      // The SDK drops a request that overtakes the GET stream, so even direct runs would differ from each other.
      if (message.method === 'roots/list') await this.#firstStream.promise;
      this.seen.noteSent(message);
      return send(message, options);
    };
  }

  get hasStream() { return [...this.#streams].some((response) => response.headersSent && response.statusCode === 200); }

  cutStream() {
    this.#streams.clear();
    this.transport.closeStandaloneSSEStream();
  }

  async serve(request, response, message) {
    if (message) this.seen.noteReceived(message);
    if (request.method === 'GET' && (request.headers['last-event-id'] ?? sessionStream).split('.')[0].endsWith(sessionStream)) {
      this.#streams.add(response);
      response.on('close', () => this.#streams.delete(response));
      await this.streamGate;
      if (response.closed) return;
      setImmediate(this.#firstStream.resolve);
    }
    await this.transport.handleRequest(request, response, message);
    if (request.method === 'DELETE') this.hasEnded = true;
    if (message?.method === 'resources/subscribe') this.subscriptions.add(message.params.uri);
    if (message?.method === 'resources/unsubscribe') this.subscriptions.delete(message.params.uri);
  }
}

// EventStore makes streams resumable. The store in server-everything's own HTTP front cannot be used: it replays other streams' events.
class EventStore {
  #events = [];

  async storeEvent(stream, message) {
    const id = `${stream}.${this.#events.length}`;
    this.#events.push({ id, stream, message });
    return id;
  }

  async replayEventsAfter(lastID, { send }) {
    const [stream, index] = lastID.split('.');
    for (const event of this.#events.slice(Number(index) + 1)) {
      if (event.stream === stream) await send(event.id, event.message);
    }
    return stream;
  }
}
