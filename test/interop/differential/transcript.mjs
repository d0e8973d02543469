// Transcript records the messages that one side of a session receives. An event's kind is the side and the method, such as
// "server tools/call" or "client reply to tools/call".
export class Transcript {
  events = [];
  #sent = new Map();
  #received = new Map();

  // describeMoment returns the fields that say when an event happened.
  constructor(side, describeMoment) {
    this.side = side;
    this.describeMoment = describeMoment;
  }

  add(name, body) { this.events.push({ kind: `${this.side} ${name}`, body: structuredClone(body), ...this.describeMoment() }); }

  bodies(name) { return this.events.filter(({ kind }) => kind === `${this.side} ${name}`).map(({ body }) => body); }

  noteSent({ id, method }) {
    if (method && id !== undefined) this.#sent.set(id, method);
  }

  // noteReceived records the request that an id stands for, because the id itself is the sender's choice.
  noteReceived({ id, method, params = {}, result, error }) {
    if (!method) return this.add(`reply to ${this.#sent.get(id)}`, result ?? { error });
    if (id !== undefined) this.#received.set(id, `${method} of ${this.describeMoment().step}`);
    if (method === 'notifications/cancelled') return this.add(method, { ...params, requestId: this.#received.get(params.requestId) });
    return this.add(method, params);
  }
}
