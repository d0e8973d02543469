// Draws a script from a seed, and plays it.
import { hash } from 'node:crypto';
import { Scene } from './scene.mjs';
import * as steps from './steps.mjs';

class Random {
  #draws = 0;

  constructor(seed) { this.seed = seed; }

  below(n) { return hash('sha256', `${this.seed} ${this.#draws++}`, 'buffer').readUInt32BE() % n; }

  pick(items) { return items[this.below(items.length)]; }

  name(prefix) { return `${prefix}-${this.#draws++}`; }
}

// drawScript returns a script with every step that its server supports, and some twice, in a random order. chosenSteps replaces them.
export function drawScript(seed, chosenSteps) {
  const random = new Random(seed);
  const server = seed % 2 ? 'workspace' : 'everything';
  const isResumable = seed % 4 >= 2;
  const actions = { ...steps.common, ...steps[server], ...(isResumable && steps.resumable) };
  const known = Object.keys(actions);
  const quick = known.filter((name) => !/Server(Stream|Gap)$/.test(name)); // the gateway waits twice as long after each of these cuts
  const unused = [...known, ...Array.from({ length: 8 }, () => random.pick(quick)), 'newSession'];
  const drawn = ['showRoots', 'newSession']; // the very first call depends on roots
  while (unused.length) drawn.push(...unused.splice(random.below(unused.length), 1));
  const names = chosenSteps ? chosenSteps.split(',') : drawn;
  const title = `seed ${seed}, ${isResumable ? 'resumable ' : ''}server ${server}, DIFFERENTIAL_STEPS=${names}`;
  return { seed, server, isResumable, actions, names, title };
}

// play returns the events of each finished session, and the failure that ended the script early, if any.
export async function play({ seed, actions, names }, recorder, route) {
  const random = new Random(`values ${seed}`);
  const sessions = [];
  let scene;
  try {
    for (const [i, name] of ['newSession', ...names].entries()) {
      recorder.moment = { step: `step ${i} (${name})` };
      if (name === 'newSession') {
        if (scene) sessions.push(await scene.close());
        scene = new Scene(recorder, route, random);
        await scene.open();
      } else {
        await actions[name](scene);
      }
      await scene.settle();
      scene.editor.seen.add(scene.isUsed ? 'tools' : 'tools before the first use', scene.editor.tools);
    }
    recorder.moment = { step: 'the end' };
    sessions.push(await scene.close());
    return { sessions };
  } catch (error) {
    await scene.editor.client.close();
    return { sessions, failure: `${recorder.moment.step}: ${error.message}` };
  }
}
