// Seeded lists of tools, prompts, resources and templates. An entry's name says what the gateway must do with it: pass a "plain" one
// unchanged, repair an "odd" one, and repair or leave out a "broken" one.
const common = { title: 'T', description: 'D', _meta: { a: 1 }, icons: [{ src: 'data:,', mimeType: 'a/b', sizes: ['any'], theme: 'dark' }] };
const annotations = { audience: ['user'], priority: 0.5, lastModified: '2025-01-12T15:00:58+01:00' };
const schema = { type: 'object', properties: { a: { type: 'string' }, b: { $ref: '#/$defs/b' } }, required: ['a'], $defs: { b: {} } };
const wellFormed = {
  tools: () => ({
    inputSchema: { ...schema, $schema: 'https://json-schema.org/draft/2020-12/schema' },
    outputSchema: schema,
    annotations: { title: 'T', readOnlyHint: true, destructiveHint: false, idempotentHint: true, openWorldHint: false },
  }),
  prompts: () => ({ arguments: [{ name: 'a', description: 'D', required: true }] }),
  resources: (name) => ({ uri: `x://${name}`, mimeType: 'a/b', size: 1, annotations }),
  resourceTemplates: (name) => ({ uriTemplate: `x://${name}/{a}`, mimeType: 'a/b', annotations }),
};
const essential = ['name', 'uri', 'uriTemplate', 'inputSchema', 'inputSchema.type', 'inputSchema.properties'];
const oddValues = [undefined, null, true, false, -1, 1.5, '', 'a\ud83d', '2025-01-12T15:00:58', [], ['string'], [null], {}];

const ids = ['', '#', '#a', '#/properties/a', 'a', 'A', 'constructor', 'https://a.example/s', 'urn:a:b', 'urn:uuid:1', 'urn:', '//', '%'];
const usualValues = {
  type: ['string', 'null', 'array', 'int', ['string', 'null']],
  $ref: [...ids, '#/', '#/$defs/a', '#/$defs/a', '#/$defs', '#/properties', '#/anyOf/0', '#/x', 'https://a.example/s#/$defs/a'],
  $id: ids,
  $anchor: ['a', '1'],
  $dynamicAnchor: ['a'],
  format: ['date', 'email', 'int32', 'unknown'],
  formatMinimum: ['2025-01-01'],
  nullable: [true, false],
};
const withSchema = 'not if then else items contains propertyNames additionalProperties additionalItems unevaluatedItems x'.split(' ');
const withSchemaList = 'allOf anyOf oneOf items prefixItems'.split(' ');
const withSchemaMap = 'properties patternProperties dependencies $defs definitions'.split(' ');
const keywords = [
  ...Object.keys(usualValues), ...withSchema, ...withSchemaList, ...withSchemaMap,
  ...'id $async $schema $comment $dynamicRef enum const default required pattern uniqueItems discriminator title'.split(' '),
  ...'minimum exclusiveMaximum multipleOf minLength maxItems minProperties'.split(' '),
];
const patternParts = String.raw`a z 0 é 😀 . - - ^ $ | * + ? {2} {2,} {,2} {3,1} { } [ [^ ] ( ) (?<n>a) (?P<n>a) (?i) \ \d \w \b \B \- \_ \. \/
  \z \0 \1 \k<n> \n \cA \x4 \x41 \u0041 \u{1F600} \uD83D \uDE00 \p{L} \p{Letter} \p{Greek} \P{sc=Greek} \p{Emoji}`.split(/\s+/);
const brackets = [['', ''], ['[', ']'], ['[', ']'], ['(', ')'], ['(?:', ')+'], ['(?<!', ')']];

function pathsOf(value) {
  if (typeof value !== 'object') return [];
  return Object.keys(value).flatMap((key) => [[key], ...pathsOf(value[key]).map((path) => [key, ...path])]);
}

function isPattern(text) {
  try {
    return Boolean(new RegExp(text, 'u'));
  } catch {
    return false;
  }
}

// withEachFault returns a well-formed entry, and a copy for each odd value at each of its places.
function withEachFault(list) {
  const make = (name) => JSON.parse(JSON.stringify({ name, ...common, ...wellFormed[list](name) }));
  const entries = [make('plain'), null, 'text', { ...make('broken'), _meta: { a: JSON.rawJSON('1e999') } }];
  for (const path of pathsOf(make(''))) {
    for (const value of oddValues) {
      const entry = make((essential.includes(path.join('.')) ? 'broken' : 'odd') + entries.length);
      path.slice(0, -1).reduce((parent, key) => parent[key], entry)[path.at(-1)] = value;
      entries.push(entry);
    }
  }
  return entries;
}

// randomTools returns tools with random output schemas and patterns.
export function randomTools(seed, count) {
  let state = seed;
  const pick = (choices) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return choices[Math.floor((state / 2 ** 32) * choices.length)];
  };
  const some = (make) => Array.from({ length: pick([1, 1, 2, 3]) }, make);
  const usual = (keyword) => [keyword, pick(usualValues[keyword])];
  const randomSchema = (depth) => Object.fromEntries(depth === 0 ? [] : some(() => pick([
    () => [pick(keywords), pick(oddValues)],
    () => usual(pick(['$ref', ...Object.keys(usualValues)])),
    () => [pick(withSchema), randomSchema(depth - 1)],
    () => [pick(withSchemaList), some(() => randomSchema(depth - 1))],
    () => [pick(withSchemaMap), { a: randomSchema(depth - 1) }],
  ])()));
  const tool = (name, output) => ({ name, inputSchema: { type: 'object' }, outputSchema: { type: 'object', ...output } });
  return Array.from({ length: count }, (_, i) => {
    if (i % 2) return tool(`odd-${i}`, { $defs: { a: randomSchema(1) }, ...randomSchema(2) });
    const pattern = some(() => pick(brackets).join(some(() => pick(patternParts)).join(''))).join('');
    return tool(`${isPattern(pattern) ? 'plain' : 'odd'}-${i}`, { properties: { a: { type: 'string', pattern } } });
  });
}

// Random schemas seldom refer to their own id, and are never wide.
const rareTools = [
  ...['./a.json', 'a/b.json', 'Tree', '/tree', 'https://b.example:8443/t'].map(($id) => ({ $id, properties: { a: { $ref: $id } } })),
  { not: { dependencies: Object.fromEntries(Array.from({ length: 5000 }, (_, i) => [`p${i}`, ['a']])) } },
  { $id: 'Result' },
  { $id: '' },
].map((output, i) => ({ name: `odd-rare-${i}`, inputSchema: { type: 'object' }, outputSchema: { type: 'object', ...output } }));

export function oddLists(seed) {
  const lists = Object.fromEntries(Object.keys(wellFormed).map((list) => [list, withEachFault(list)]));
  lists.tools.push(...randomTools(seed, 400), { name: 'array', inputSchema: { type: 'object' }, outputSchema: { type: 'array' } });
  lists.tools.push(...rareTools);
  return lists;
}
