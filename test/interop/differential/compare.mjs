// Compares the events of one session through the gateway with those of a direct one.
import { permitted } from './permitted.mjs';

// compare describes the first difference in each kind of event. Kinds have no order among each other, because they use several streams.
export function compare(direct, through, route) {
  const [want, got] = [direct, through].map((events) => {
    const rest = permitted.filter(({ at }) => at.includes(route.at)).reduce((all, { hide }) => hide(all, route), structuredClone(events));
    return Object.groupBy(rest, ({ kind }) => kind);
  });
  return Object.keys({ ...want, ...got }).flatMap((kind) => firstDifference(kind, want[kind] ?? [], got[kind] ?? []));
}

function firstDifference(kind, want, got) {
  for (let i = 0; i < Math.max(want.length, got.length); i++) {
    const [a, b] = [want[i], got[i]].map((event) => (event ? JSON.stringify(event.body, sortKeys) : 'nothing'));
    if (a === b) continue;
    let same = 0;
    while (a[same] === b[same]) same++;
    const excerpt = (text) => text.slice(Math.max(0, same - 120), same + 240);
    return [`${(got[i] ?? want[i]).step}: ${kind}\n  got  ${excerpt(b)}\n  want ${excerpt(a)}`];
  }
  return [];
}

const sortKeys = (_, value) => (value?.constructor === Object
  ? Object.fromEntries(Object.keys(value).sort().map((key) => [key, value[key]]))
  : value);
