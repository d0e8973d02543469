package redaction_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pair has one set of redaction rules compiled twice, for comparison: by the real code, and by the tests' simple reference implementation.
type pair struct {
	product   *redaction.Rules
	reference *Rules
}

func newPairs(t testing.TB) (pairs []pair) {
	type list = []raftfsm.Redaction
	const hash, mask, remove, refuse = raftfsm.RedactionHash, raftfsm.RedactionMask, raftfsm.RedactionRemove, raftfsm.RedactionRefuse
	fields := func(action raftfsm.RedactionAction, paths ...string) raftfsm.Redaction {
		return raftfsm.Redaction{Action: action, Fields: paths}
	}
	class := func(action raftfsm.RedactionAction, names ...string) raftfsm.Redaction {
		return raftfsm.Redaction{Action: action, Classes: names}
	}
	patterns := raftfsm.Redaction{Action: hash, Patterns: []raftfsm.RedactionPattern{
		{Name: "employee", Expression: `E-[0-9]+`}, {Name: "syntax", Expression: `^b$|":\[|\n\\|\x{FFFD}`},
	}}
	known := redaction.ClassSearches()
	for _, redactions := range []list{
		{class(mask, redaction.Classes()...)},
		{class(hash, "email", "phone", "card"), class(remove, "iban"), class(mask, "national-id")},
		{class(refuse, "card"), class(remove, "email")},
		{patterns, class(mask, "email")},
		{fields(mask, "$..email")},
		{fields(remove, "$..a", "$[0]"), class(mask, "email")},
		{fields(hash, "$.a", "$.*[1]"), fields(hash, "$..b", "$['a','email']"), class(hash, "email")},
		{fields(hash, "$..a..b", "$..[0,2].*"), fields(remove, "$.b.a"), fields(refuse, "$.email.a"), patterns},
		{fields(hash, "$..[?@.a]", "$..[-1]"), fields(hash, "$..a"), fields(remove, "$.*[1:]", "$[?@ == 1]"), fields(refuse, "$[?@.b == true]")},
		{fields(mask, "$..*")},
		{fields(remove, "$.a"), fields(hash, "$.email")},
	} {
		for i := range redactions {
			redactions[i].Name, redactions[i].HashKey = string(rune('a'+i)), []byte{byte(i)}
		}
		pairs = append(pairs, pair{redaction.RulesOf(t, redactions...), newReference(t, redactions, known)})
	}
	return pairs
}

// difference redacts the input with both the real and the reference implementation, as each kind of MCP message, and describes the first
// difference. If both refuse a message that has several faults, their reasons may differ.
func (p pair) difference(in string) string {
	type redact = func(jsontext.Value) (jsontext.Value, []string, error)
	type params = func(string, jsontext.Value) (jsontext.Value, []string, error)
	of := func(method string, f params) redact {
		return func(v jsontext.Value) (jsontext.Value, []string, error) { return f(method, v) }
	}
	kinds := map[string][2]redact{
		"result": {p.product.Result, p.reference.Result}, "arguments": {p.product.Arguments, p.reference.Arguments},
		"error": {p.product.Failure, p.reference.Failure},
	}
	for _, method := range []string{"notifications/progress", "notifications/message", "elicitation/create"} {
		kinds[method] = [2]redact{of(method, p.product.Params), of(method, p.reference.Params)}
	}
	if n, err := parse([]byte(in)); err == nil {
		maps.DeleteFunc(kinds, func(kind string, _ [2]redact) bool { return !p.isWithinReference(kind, n) })
	}
	for kind, both := range kinds {
		got, gotNames, gotErr := both[0](jsontext.Value(in))
		want, wantNames, wantErr := both[1](jsontext.Value(in))
		if gotErr == nil && wantErr == nil && !p.reference.hasPaths && !bytes.Equal(got, want) {
			got, want = withoutNestedLayout(got), withoutNestedLayout(want)
		}
		slices.Sort(gotNames)
		slices.Sort(wantNames)
		if _, isWithheld := errors.AsType[*Error](gotErr); !bytes.Equal(got, want) || !slices.Equal(gotNames, wantNames) ||
			isWithheld != (wantErr != nil) {
			return fmt.Sprintf("%s %q:\n got %q by %v (err %v)\nwant %q by %v (err %v)", kind, in, got, gotNames, gotErr, want, wantNames, wantErr)
		}
	}
	return ""
}

// withoutNestedLayout rewrites the JSON inside the strings of a document in its shortest form. The reference implementation does not keep
// the layout of such JSON, which context_test.go checks.
func withoutNestedLayout(document []byte) []byte {
	var out bytes.Buffer
	in := jsontext.NewDecoder(bytes.NewReader(document), jsontext.AllowInvalidUTF8(true))
	encoder := jsontext.NewEncoder(&out, jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	for {
		token, err := in.ReadToken()
		if err != nil {
			return bytes.TrimSpace(out.Bytes())
		}
		if inner := jsontext.Value(token.String()); token.Kind() == '"' && (inner.Kind() == '{' || inner.Kind() == '[') && inner.IsValid() {
			token = jsontext.String(string(withoutNestedLayout(inner)))
		}
		if encoder.WriteToken(token) != nil {
			return document
		}
	}
}

// isWithinReference reports whether the reference implementation supports a message. It handles neither members that MCP does not define
// nor JSON embedded in other text. prose_test.go and unknown_test.go cover those cases.
func (p pair) isWithinReference(kind string, n *node) bool {
	if p.reference.hasPaths && n.has(func(s *node) bool { return s.inner == nil && hasColon(s.text) }) {
		return false
	}
	hasOnly := func(names ...string) bool {
		return n.kind == '{' && !slices.ContainsFunc(n.names, func(name string) bool { return !slices.Contains(names, name) })
	}
	is := func(name string, kinds string) bool {
		return n.member(name) == nil || strings.IndexByte(kinds, byte(n.member(name).kind)) >= 0
	}
	switch kind {
	case "arguments":
		return true
	case "error":
		return hasOnly("code", "message", "data") && is("code", "0") && is("message", `"`)
	case "notifications/message":
		return hasOnly("data")
	case "notifications/progress", "elicitation/create":
		return hasOnly("message")
	}
	content, structured := n.member("content"), n.member("structuredContent")
	if p.reference.hasPaths && structured != nil && structured.mayWrapText() {
		return false
	}
	isUnusual := func(block *node) bool {
		text := block.member("text")
		if p.reference.hasPaths && text != nil && text.inner != nil && text.inner.mayWrapText() {
			return true
		}
		mayNameField := text != nil && text.inner == nil && p.reference.hasPaths && structured != nil &&
			(len(structured.names) < 2 || fieldLike.MatchString(text.text))
		return mayNameField || !slices.Equal(block.names, []string{"type", "text"}) || block.member("type").text != "text" || text.kind != '"'
	}
	return hasOnly("content", "structuredContent", "_meta", "isError") && is("isError", "tf") && is("content", "[") &&
		(content == nil || !slices.ContainsFunc(content.items, isUnusual))
}

var escapedASCII, fieldLike = regexp.MustCompile(`\\+u00[0-7][[:xdigit:]]`), regexp.MustCompile(`(?i)[ab\\]`)

// hasColon reports whether text contains a colon, either literally or behind any number of levels of JSON escaping.
func hasColon(text string) bool {
	if strings.Contains(text, ":") || strings.Contains(strings.ToLower(text), "003a") {
		return true
	}
	decoded := escapedASCII.ReplaceAllStringFunc(text, func(escape string) string {
		character, _ := hex.DecodeString(escape[len(escape)-2:])
		return string(character)
	})
	return decoded != text && hasColon(decoded)
}

// mayWrapText reports whether n could be free text in a thin JSON wrapper, such as {"result":"text"}. A wrapper consists only of arrays,
// single-member objects and JSON-encoded strings. wrapped_text_test.go covers such values.
func (n *node) mayWrapText() bool {
	if n.inner != nil {
		return n.inner.mayWrapText()
	}
	return n.kind == '"' || (len(n.names) < 2 && slices.ContainsFunc(n.items, (*node).mayWrapText))
}

// has reports whether the predicate is true for n or any value nested in it, including JSON inside strings.
func (n *node) has(is func(*node) bool) bool {
	return is(n) || (n.inner != nil && n.inner.has(is)) || slices.ContainsFunc(n.items, func(item *node) bool { return item.has(is) })
}

// generator produces random JSON messages. It uses few distinct names and values, so that the redaction rules' JSONPaths often match and
// the same value often occurs twice.
type generator struct {
	*rand.Rand
	samples []string
}

func newGenerator(seed uint64) generator {
	g := generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	for _, name := range redaction.Classes() {
		g.samples = append(g.samples, redaction.Samples()[name]...)
	}
	return g
}

func (g generator) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// damage occasionally corrupts text by inserting, replacing or deleting a byte. It tries to do so with a probability of 1/odds.
func (g generator) damage(text string, odds int) string {
	if text == "" || !g.oneIn(odds) {
		return text
	}
	at := g.IntN(len(text))
	return text[:at] + g.oneOf("", "", `"`, `\`, ",", ":", "]", "}", "0", "-", ".", "e", " ", "\x00", "\xe2", "\u212a") + text[at+g.IntN(2):]
}

// format writes a text as a converter or a word processor might.
func (g generator) format(text string) string {
	return strings.NewReplacer(
		"-", g.oneOf(`\-`, "\u2011", "\u2013", "\u2014", "\u00ad"), " ", g.oneOf("\u00a0", "\u3000"), "@", `\@`, ".", g.oneOf(`\.`, "."),
		"c", g.oneOf("c", "c\u200b"),
	).Replace(text)
}

func (g generator) text() (text string) {
	for range g.IntN(5) {
		switch g.IntN(9) {
		case 8:
			text += g.format(g.oneOf(g.oneOf(g.samples...), "E-17", "secret"))
		case 0, 1:
			text += g.damage(g.oneOf(g.samples...), 3)
		case 2:
			text += strings.Trim(g.quote(g.oneOf(g.samples...)+g.oneOf("", "\n", "😀")), `"`)
		case 3:
			text += strings.Repeat(g.oneOf("a", "ü", "1", "-"), 60+g.IntN(6))
		default:
			text += g.oneOf(
				" ", " ", "a", "b", "1", "42", "secret", "E-17", "@", ".", "-", "+", "(", "é", "設", "😀", "\n",
				"\x01\b\f\r\t\x7f", `"`, `\`, "/", "[", "{",
				`\ud83d`, `\u0040`, "[email]", "[email] 2", "\u2028", "\xff",
			)
		}
	}
	return text
}

// quote encodes text as a JSON string, and chooses at random which characters to escape.
func (g generator) quote(text string) string {
	if !g.oneIn(4) {
		return strings.ReplaceAll(string(quote(nil, text)), "\uFFFD", g.oneOf("\uFFFD", "\xff\xc3", `\ud800`, `\udc00\u0061`))
	}
	out := `"`
	for _, c := range text {
		switch {
		case c == '/':
			out += `\/`
		case c >= ' ' && c != '"' && c != '\\' && !g.oneIn(4):
			out += string(c)
		default:
			for _, unit := range utf16.AppendRune(nil, c) {
				out += fmt.Sprintf(g.oneOf(`\u%04x`, `\u%04X`), unit)
			}
		}
	}
	return out + `"`
}

func (g generator) space() string { return g.oneOf("", "", "", "", "", " ", "\r\n\t") }

func (g generator) join(open string, items []string, closing string) string {
	return open + g.space() + strings.Join(items, g.space()+","+g.space()) + g.space() + closing
}

func (g generator) object(depth int, names ...string) string {
	var members []string
	for _, i := range g.Perm(len(names))[:g.IntN(min(5, len(names)+1))] {
		members = append(members, g.quote(names[i])+g.space()+":"+g.space()+g.value(depth-1))
	}
	if g.oneIn(30) {
		for i := range 14 + g.IntN(5) {
			members = append(members, `"`+strconv.Itoa(i)+`":1`)
		}
		members = append(members, `"`+strconv.Itoa(g.IntN(60))+`":2`)
	}
	return g.join("{", members, "}")
}

func (g generator) value(depth int) string {
	switch kind := g.IntN(10); {
	case depth > 0 && kind < 3:
		return g.object(depth, "a", "b", "email", "[email]", g.oneOf(g.samples[:3]...), g.text()+"x@y.z", g.text()+"1")
	case depth > 0 && kind < 5:
		items := make([]string, g.IntN(4))
		for i := range items {
			items[i] = g.value(depth - 1)
		}
		return g.join("[", items, "]")
	case depth > 0 && kind < 7:
		return g.quote(g.damage(g.space()+g.value(depth)+g.space(), 6))
	case g.oneIn(3):
		return g.oneOf("true", "false", "null", "1", "42", "-0", "-0.0", "1.50", "1e2", "1E+999", "4111111111111111", "4.111111111111111e15",
			"4111111111111111.00")
	}
	return g.quote(g.text())
}

func (g generator) message() string {
	const depth = 4
	switch g.IntN(6) {
	case 0:
		return g.value(depth)
	case 1:
		return g.object(depth, "code", "message", "data", "messages", "a", "a@b.example")
	case 2:
		return g.object(depth, "content", "structuredContent", "_meta", "requestState", "isError", "inputRequests", "text", "a@b.example")
	}
	block := `{"type":"text","text":` + g.quote(g.oneOf(g.text(), g.object(depth, "a", "b", "email"), g.value(depth))) + "}"
	members := []string{
		`"content":[` + block + g.oneOf("", ","+g.object(2, "type", "text", "blob", "resource", "role", "a@b.example")) + "]",
		`"structuredContent":` + g.object(depth, "a", "b", "email"), `"_meta":` + g.value(depth), `"isError":true`,
	}
	g.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return g.damage(g.space()+g.join("{", members[g.IntN(3):], "}")+g.space(), 8)
}

func TestRandomMessagesAreRedactedAsInTheReferenceImplementation(t *testing.T) {
	pairs := newPairs(t)
	rapid.Check(t, func(t *rapid.T) {
		g := newGenerator(rapid.Uint64().Draw(t, "seed"))
		for i, p := range slices.Repeat(pairs, 3) {
			if d := p.difference(g.message()); d != "" {
				t.Fatalf("rules %d, %s", i%len(pairs), d)
			}
		}
	})
}

func TestSensitiveDataIsDetectedAsInTheReferenceImplementation(t *testing.T) {
	p := newPairs(t)[0]
	rapid.Check(t, func(t *rapid.T) {
		g := newGenerator(rapid.Uint64().Draw(t, "seed"))
		for _, sample := range g.samples {
			if d := p.difference(g.quote(g.text() + g.damage(sample, 2) + g.text())); d != "" {
				t.Fatal(d)
			}
		}
	})
}

// Redaction has a fast path for JSON without whitespace that is embedded in a string. The inputs include values that rule out the fast
// path, such as a second copy of a redacted value.
func TestCompactJSONIsRedactedAsInTheReferenceImplementation(t *testing.T) {
	pairs := newPairs(t)
	for _, value := range []string{`"secret"`, `"ab"`, `"two\nlines"`, `1500`, `{"b":"secret"}`, `null`} {
		for _, other := range []string{
			`"x\n\"y"`, `"a secret"`, `"s\u0065cret"`, `"s\\u0065cret"`, `"\/"`, `"\nab"`, `"two\nlines"`, `1.5e3`, `"[1.5e3]"`, `[ ]`,
			"\"se\u00adcret\"", `"se\u00adcret"`, `"a@b.example"`, `"{\"email\":true}"`, `"E-17"`,
		} {
			for _, format := range []string{`{"email":%s,"x":%s}`, `{"x":%[2]s,"email":%[1]s}`, `{"x":%[2]s,"a":%[1]s}`} {
				in := "[" + string(quote(nil, fmt.Sprintf(format, value, other))) + "]"
				for i, p := range pairs {
					if d := p.difference(in); d != "" {
						t.Fatalf("rules %d, %s", i, d)
					}
				}
			}
		}
	}
}

// edgeCases returns borderline inputs for redaction: malformed or deeply nested JSON, and values that barely are or are not sensitive data.
func edgeCases() []string {
	cases := []string{
		``, ` `, `{`, `[1,]`, `{"a":1,}`, `[,1]`, `{,}`, `{"a"}`, `{"a":}`, `{1:2}`, `[1 2]`, `[}`, `1 1`,
		"1\x00", `01`, `-`, `1.`, `1e`, `.5`, `tru`, `nulll`,
		`"`, `"\`, `"\"`, `"\x"`, `"\u12"`, `"\u+123"`, "\"\n\"", `"\ud83d\ude00 a@b.c"`, `"\ud83d\ud83d\ude00 a@b.c"`, `"a@b.c \ud83d"`,
		`{"a":1,"\u0061":2}`, "{\"\xff\":1,\"\xfe\":2}", "\"a@b.c\xf0\x90\"", `{"a@b.c":1,"d@b.c":{"e@b.c":1,"f@b.c":2},"[email] 2":3,"g@b.c":4}`,
		`["+1234567","+123456","4222222222222","NO9386011117947","7569217076985","ab123456c","415 555 2671","1 4111111111111111 2"]`,
		`"a@` + strings.Repeat("b", 63) + "." + strings.Repeat("c", 64) + `.d a@b-.c a@-b.c a@b.c-.d a@b..c @b.c a@@b.c"`,
		string(quote(nil, `{"email":"4111111111111111","a":"x"} and more`)),
	}
	for depth := mcp.MaxDepth; depth <= mcp.MaxDepth+1; depth++ {
		for _, core := range []string{"", `"a@b.c"`} {
			cases = append(cases, strings.Repeat(`{"x":`, depth-1)+"["+core+"]"+strings.Repeat("}", depth-1))
		}
	}
	for nested, level := `{"email": "a\u0040b.c", "a": [1, 2]}`, 0; level < 9; level++ {
		cases, nested = append(cases, nested), "["+string(quote(nil, nested))+"]"
	}
	for _, shape := range corpus.Shapes() {
		cases = append(cases, string(corpus.Result(shape, 2000)))
	}
	return cases
}

func FuzzRedactionMatchesTheReference(f *testing.F) {
	pairs, g := newPairs(f), newGenerator(1)
	for i := range pairs {
		f.Add(uint8(i), g.message())
	}
	for _, in := range edgeCases() {
		for _, rules := range []uint8{0, 2, 4, 5} {
			f.Add(rules, in)
			f.Add(rules, `{"content":[{"text":`+string(quote(nil, in))+`}]}`)
		}
	}
	f.Fuzz(func(t *testing.T, rules uint8, in string) {
		if d := pairs[int(rules)%len(pairs)].difference(in); d != "" {
			t.Fatal(d)
		}
	})
}

func BenchmarkResult(b *testing.B) {
	for _, r := range []raftfsm.Redaction{
		{Name: "classes", Classes: []string{"email", "phone", "card"}},
		{Name: "field", Fields: []string{"$..email"}},
		{Name: "no-match", Classes: []string{"phone", "card", "iban", "national-id"}},
	} {
		r.Action = raftfsm.RedactionMask
		product, reference := redaction.RulesOf(b, r), newReference(b, []raftfsm.Redaction{r}, redaction.ClassSearches())
		for _, shape := range corpus.Shapes() {
			if r.Fields != nil && shape == corpus.Prose {
				// A rule that selects JSON fields refuses a plain-text result outright, so there is no redaction to measure.
				continue
			}
			body := corpus.Result(shape, 200_000)
			run := func(name string, redact func(jsontext.Value) (jsontext.Value, []string, error)) {
				b.Run(name+"/"+r.Name+"/"+shape, func(b *testing.B) {
					b.SetBytes(int64(len(body)))
					b.ReportAllocs()
					for b.Loop() {
						if _, _, err := redact(body); err != nil {
							b.Fatal(err)
						}
					}
				})
			}
			run("product", product.Result)
			run("reference", reference.Result)
		}
	}
}
