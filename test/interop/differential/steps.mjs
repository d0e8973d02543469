// The steps of scripts. A step acts and waits for the effects. It checks no content, which is left to the comparison with the direct run.
import { rejects } from 'node:assert/strict';
import { ErrorCode, LoggingLevelSchema } from '@modelcontextprotocol/sdk/types.js';
import { until } from './scene.mjs';
import { textResult } from './servers.mjs';

const levels = LoggingLevelSchema.options;
const form = { mode: 'form', message: 'Who are you?', requestedSchema: { type: 'object', properties: { name: { type: 'string' } } } };
const link = (random) => ({ message: 'Sign in.', url: 'https://login.example/', elicitationId: random.name('link') });
const progressToken = (random) => random.pick([random.name('token'), 1000 + random.below(1000)]);

export const common = {
  showRoots: ({ editor }) => editor.call('get-roots-list'),

  async changeRoots({ editor, random }) {
    editor.root = random.name('project');
    await editor.client.sendRootsListChanged();
  },

  async subscribe(scene) {
    const { editor, random, subscriptions } = scene;
    const uris = Array.from({ length: 1 + random.below(8) }, () => random.name('demo://resource/page'));
    for (const uri of uris) {
      await editor.client.subscribeResource({ uri: editor.uri(uri) });
      subscriptions.add(uri);
    }
    await updateResources(scene);
  },

  async unsubscribe(scene) {
    await dropSubscription(scene);
    await updateResources(scene);
  },

  async subscribeAgain(scene) {
    const uri = await dropSubscription(scene);
    await scene.editor.client.subscribeResource({ uri: scene.editor.uri(uri) });
    scene.subscriptions.add(uri);
    await updateResources(scene);
  },

  async setLevel(scene) {
    await scene.editor.client.setLoggingLevel(scene.random.pick(levels));
    await common.logOutsideCall(scene);
  },

  async logOutsideCall(scene) {
    await scene.use();
    for (const level of levels) await scene.log(level, scene.random.name(level));
    await scene.flush();
  },

  async notifyOfExtension(scene) {
    await scene.use();
    await scene.server.app.mcp.server.notification({ method: 'notifications/acme/indexed' });
    await scene.flush();
  },

  async addTool(scene) {
    await scene.use();
    const name = registerTool(scene);
    await untilListed(scene, name);
    await scene.editor.call(name);
  },

  async removeTool(scene) {
    await scene.use();
    const name = scene.random.name('tool');
    const tool = scene.server.app.mcp.registerTool(name, {}, () => textResult(name));
    await untilListed(scene, name);
    tool.remove();
    await until(`the client has lost ${name}`, () => !hasTool(scene, name));
  },

  async elicitOutsideCall(scene) {
    await scene.use();
    chooseAnswer(scene, { name: 'Ada' });
    await scene.expect(1, 'elicitation/create', () => scene.server.app.mcp.server.elicitInput(form));
  },

  async withdrawOutsideCall(scene) {
    await scene.use();
    await withdrawElicitation(scene, {});
  },

  async ping(scene) {
    await scene.use();
    await scene.editor.client.ping();
    await scene.server.app.mcp.server.ping();
  },

  cutClientStream: (scene) => reconnect(scene, () => scene.editor.cutStream()),
  cutServerStream: (scene) => reconnect(scene, () => inServerGap(scene, () => {})),
};

// A server without an event store loses the messages that it sends while a stream is down, also without the gateway.
export const resumable = {
  changeInClientGap: (scene) => changeTools(scene, inClientGap),
  changeInServerGap: (scene) => changeTools(scene, inServerGap),
  logInClientGap: (scene) => log(scene, inClientGap),
  logInServerGap: (scene) => log(scene, inServerGap),
};

export const everything = {
  progress: ({ editor, random }) => editor.call(
    'trigger-long-running-operation', { duration: 0, steps: 1 + random.below(5) }, { progressToken: progressToken(random) },
  ),

  cancel: (scene) => cancelCall(scene, 'trigger-long-running-operation', { duration: 3600, steps: 1 }),

  async elicitForm(scene) {
    chooseAnswer(scene, { name: 'Ada' });
    await scene.editor.call('trigger-elicitation-request');
  },

  async elicitURL(scene) {
    const params = link(scene.random);
    chooseAnswer(scene);
    await scene.editor.call('trigger-url-elicitation', params);
    await completeElicitation(scene, params);
  },

  requireURL: ({ editor, random }) => rejects(
    editor.call('trigger-url-elicitation', { ...link(random), errorPath: true }), { code: ErrorCode.UrlElicitationRequired },
  ),

  sample: ({ editor }) => editor.call('trigger-sampling-request', { prompt: 'hello' }),

  async getPrompt({ editor }) {
    editor.seen.add('prompts', (await editor.client.listPrompts()).prompts);
    await editor.client.getPrompt({ name: editor.name('args-prompt'), arguments: { city: 'Oslo' } });
  },

  read: ({ editor }) => listAndRead(editor, 'demo://resource/static/document/startup.md'),
};

export const workspace = {
  read: ({ editor }) => listAndRead(editor, 'demo://notes'),

  // Progress belongs to the older of two calls. It takes the call's stream, and then the session's.
  progress: (scene) => duringCall(scene, (older) => duringCall(scene, async () => {
    for (const [progress, options] of bothStreams(older).entries()) {
      const message = { method: 'notifications/progress', params: { progressToken: older._meta.progressToken, progress, total: 2 } };
      await scene.expect(1, message.method, () => scene.server.app.mcp.server.notification(message, options));
    }
  })),

  async logInCall(scene) {
    const data = scene.random.name('last words');
    await duringCall(scene, async ({ sendNotification }) => {
      await sendNotification({ method: 'notifications/message', params: { level: 'emergency', data: `before ${data}` } });
      await scene.untilLogged(`before ${data}`);
      await common.logOutsideCall(scene);
      await scene.log('emergency', data); // races with the result
    });
    await scene.untilLogged(data);
  },

  async cancel(scene) {
    await scene.use();
    scene.server.app.work = () => new Promise(() => {});
    await cancelCall(scene, 'work');
  },

  elicitForm: (scene) => duringCall(scene, async (call) => {
    for (const options of bothStreams(call)) {
      chooseAnswer(scene, { name: 'Ada' });
      await scene.server.app.mcp.server.elicitInput(form, options);
    }
  }),

  elicitURL: (scene) => duringCall(scene, async (call) => {
    for (const options of bothStreams(call)) {
      const params = link(scene.random);
      chooseAnswer(scene);
      await scene.server.app.mcp.server.elicitInput({ mode: 'url', ...params }, options);
      await completeElicitation(scene, params, options);
    }
  }),

  withdrawInCall: (scene) => duringCall(scene, (call) => withdrawElicitation(scene, { relatedRequestId: call.requestId })),

  // The SDK offers closeSSEStream only if the server is resumable.
  cutCallStream: (scene) => duringCall(scene, async ({ closeSSEStream, sendNotification, _meta }) => {
    closeSSEStream?.();
    const message = { method: 'notifications/progress', params: { progressToken: _meta.progressToken, progress: 1 } };
    await scene.expect(1, message.method, () => sendNotification(message));
  }),
};

async function listAndRead(editor, uri) {
  editor.seen.add('resources', (await editor.client.listResources()).resources);
  await editor.client.readResource({ uri: editor.uri(uri) });
}

// bothStreams returns the SDK's options for sending on the stream of a call, and on that of the session.
const bothStreams = (call) => [{ relatedRequestId: call.requestId }, {}];

// duringCall runs an action as the body of a tool.
async function duringCall(scene, action) {
  await scene.use();
  scene.server.app.work = (call) => action(call).then(() => textResult('done'));
  const result = await scene.editor.call('work', {}, { progressToken: progressToken(scene.random) });
  if (result.isError) throw new Error(result.content[0].text);
}

async function cancelCall(scene, name, args) {
  const count = (method) => scene.server?.seen.bodies(method).length ?? 0;
  const [calls, cancellations] = [count('tools/call'), count('notifications/cancelled')];
  const controller = new AbortController();
  const call = scene.editor.call(name, args, { signal: controller.signal }).catch(() => {});
  await until('the server has the call', () => count('tools/call') > calls);
  controller.abort('the user pressed Escape');
  await call;
  await until('the server has the cancellation', () => count('notifications/cancelled') > cancellations);
}

function chooseAnswer({ editor, random }, content) {
  const answer = random.pick([{ action: 'accept', content }, { action: 'decline' }, { action: 'cancel' }]);
  editor.answer = () => answer;
}

async function completeElicitation(scene, { elicitationId }, options) {
  await scene.settle();
  const notify = scene.server.app.mcp.server.createElicitationCompletionNotifier(elicitationId, options);
  await scene.expect(1, 'notifications/elicitation/complete', notify);
}

// withdrawElicitation has the server cancel a question that the user has not answered, as the SDK does after a minute.
async function withdrawElicitation(scene, options) {
  const controller = new AbortController();
  scene.editor.answer = () => new Promise(() => { controller.abort('the question has expired'); });
  const ask = () => rejects(scene.server.app.mcp.server.elicitInput(form, { ...options, signal: controller.signal }));
  await scene.expect(1, 'notifications/cancelled', ask);
}

async function dropSubscription(scene) {
  if (!scene.subscriptions.size) await common.subscribe(scene);
  const uri = scene.random.pick([...scene.subscriptions]);
  await scene.editor.client.unsubscribeResource({ uri: scene.editor.uri(uri) });
  scene.subscriptions.delete(uri);
  return uri;
}

async function updateResources(scene) {
  await until('the server has every subscription', () => scene.server?.subscriptions.isSupersetOf(scene.subscriptions));
  await scene.settle();
  await scene.expect(scene.subscriptions.size, 'notifications/resources/updated', scene.server.app.updateResources);
  await scene.flush();
}

function registerTool({ server, random }) {
  const name = random.name('tool');
  server.app.mcp.registerTool(name, {}, () => textResult(name));
  return name;
}

const hasTool = ({ editor }, name) => editor.tools.some((tool) => tool.name === editor.name(name));
const untilListed = (scene, name) => until(`the client has ${name}`, () => hasTool(scene, name));

// prepareCut empties the session's stream, and gives it an event from which to resume.
async function prepareCut(scene) {
  await scene.use();
  await scene.flush();
}

async function reconnect(scene, cut) {
  await prepareCut(scene);
  await cut();
  await updateResources(scene);
}

// inClientGap loses the notification that an action causes on its way to the client, which then reconnects.
async function inClientGap({ editor }, action, method) {
  editor.lost = '';
  const result = await action();
  await until(`${method} is on its way to the client`, () => editor.lost.includes(method));
  editor.cutStream();
  return result;
}

// inServerGap runs an action while the server has no stream. Afterwards, /mcp reports every subscribed resource as updated.
async function inServerGap(scene, action) {
  const { server, recorder } = scene;
  const gap = Promise.withResolvers();
  server.streamGate = gap.promise;
  server.cutStream();
  const result = await action();
  recorder.moment.endsGap = true;
  await scene.expect(scene.isMerged ? scene.subscriptions.size : 0, 'notifications/resources/updated', gap.resolve);
  recorder.moment.endsGap = false;
  return result;
}

async function changeTools(scene, inGap) {
  await prepareCut(scene);
  await untilListed(scene, await inGap(scene, () => registerTool(scene), 'notifications/tools/list_changed'));
  // The client can get the tool from an earlier refresh of its list, while the stream is still down. So wait until the stream works again:
  // a resource that the next step subscribed to during the gap would be reported as updated.
  await scene.settle();
  await scene.flush();
}

async function log(scene, inGap) {
  await prepareCut(scene);
  await inGap(scene, () => scene.log('emergency', 'sent in a gap'), 'notifications/message');
  await scene.settle();
  await scene.flush();
}
