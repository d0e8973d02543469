package mcp

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func TestParseReadsValidJSONRPCMessages(t *testing.T) {
	const call = `{"jsonrpc":"2.0","id":9007199254740993,"method":"tools/call","params":{"name":"query","arguments":{"limit":1e2},` +
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","progressToken":"p","x":[1,{"y":2}]}}}`
	m, err := Parse([]byte(call))
	if err != nil {
		t.Fatal(err)
	}
	if m.Kind != Request || string(m.ID) != "9007199254740993" || m.Name != "query" || string(m.Arguments) != `{"limit":1e2}` ||
		m.Meta.ProtocolVersion != Version20260728 || string(m.Meta.ProgressToken) != `"p"` || m.Item() != "query" {
		t.Fatalf("Parse = %+v, want the request's id, name, arguments and _meta unchanged", m)
	}
	if !strings.HasPrefix(string(m.Meta.Raw), `{"io.model`) || !strings.HasPrefix(string(m.Params()), `{"name"`) ||
		!strings.HasSuffix(string(m.Params()), `}}`) {
		t.Fatalf("raw params = %s, raw _meta = %s; want the original bytes", m.Params(), m.Meta.Raw)
	}
	for text, kind := range map[string]Kind{
		`{"jsonrpc":"2.0","method":"notifications/initialized"}`:                 Notification,
		`{"jsonrpc":"2.0","id":"a\"b","method":"ping"}`:                          Request,
		`{"jsonrpc":"2.0","id":-3,"method":"ping","params" : {} }` + " \n":       Request,
		`{"jsonrpc":"2.0","id":1,"result":{}}`:                                   Response,
		`{"jsonrpc":"2.0","id":null,"error":{"code":-32700,"message":"x"}}`:      Response,
		`{"jsonrpc":"2.0","id":1,"\u006dethod":"ping","extra":{"METHOD":1}}`:     Request,
		`{"jsonrpc":"2.0","id":1,"method":"x","params":{"argument":{"Name":1}}}`: Request,
	} {
		if m, err := Parse([]byte(text)); err != nil || m.Kind != kind {
			t.Errorf("Parse(%s) = %v, %v, want kind %v", text, m, err, kind)
		}
	}
}

func TestParseRefusesInvalidJSONRPCMessages(t *testing.T) {
	deep := strings.Repeat("[", MaxDepth) + strings.Repeat("]", MaxDepth)
	for _, c := range []struct {
		name, body string
		code       int
		says       string
	}{
		{"empty", "", CodeParse, "empty"},
		{"spaces", " \n ", CodeParse, "empty"},
		{"no JSON", "hello", CodeParse, "not valid JSON"},
		{"HTML", "<html>", CodeParse, "not valid JSON"},
		{"cut", `{"jsonrpc":"2.0","id":1,"method":"ping"`, CodeParse, "not valid JSON"},
		{"batch", `[{"jsonrpc":"2.0","id":1,"method":"ping"}]`, CodeInvalidRequest, "batches"},
		{"string", `"ping"`, CodeInvalidRequest, "not a JSON object"},
		{"trailing", `{"jsonrpc":"2.0","id":1,"method":"ping"}{}`, CodeParse, "data after"},
		{"duplicate", `{"jsonrpc":"2.0","id":1,"method":"ping","method":"tools/call"}`, CodeParse, "duplicate"},
		{"duplicate by escape", `{"jsonrpc":"2.0","id":1,"method":"ping","\u006dethod":"x"}`, CodeParse, "duplicate"},
		{"duplicate in arguments", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"arguments":{"a":1,"a":2}}}`, CodeParse, "duplicate"},
		{"case of method", `{"jsonrpc":"2.0","id":1,"method":"ping","Method":"x"}`, CodeInvalidRequest, "differs only in case"},
		{
			"case of name", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"a","NAME":"b"}}`, CodeInvalidRequest,
			"differs only in case",
		},
		{"depth", `{"jsonrpc":"2.0","id":1,"method":"x","params":{"a":` + deep + `}}`, CodeInvalidRequest, "deeper"},
		{"UTF-8", "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"\xff\"}", CodeParse, "not valid JSON"},
		{"null id", `{"jsonrpc":"2.0","id":null,"method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"fraction id", `{"jsonrpc":"2.0","id":1.5,"method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"exponent id", `{"jsonrpc":"2.0","id":1e3,"method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"boolean id", `{"jsonrpc":"2.0","id":true,"method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"array id", `{"jsonrpc":"2.0","id":[1],"method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"object id", `{"jsonrpc":"2.0","id":{},"method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"huge id", `{"jsonrpc":"2.0","id":"` + strings.Repeat("x", 300) + `","method":"ping"}`, CodeInvalidRequest, `"id"`},
		{"version", `{"jsonrpc":"1.0","id":1,"method":"ping"}`, CodeInvalidRequest, "2.0"},
		{"no version", `{"id":1,"method":"ping"}`, CodeInvalidRequest, "2.0"},
		{"nothing", `{"jsonrpc":"2.0","id":1}`, CodeInvalidRequest, "no method"},
		{"method and result", `{"jsonrpc":"2.0","id":1,"method":"x","result":{}}`, CodeInvalidRequest, "cannot have both"},
		{"params array", `{"jsonrpc":"2.0","id":1,"method":"x","params":[1]}`, CodeInvalidRequest, "object was expected"},
		{"name number", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":7}}`, CodeInvalidParams, "name"},
		{"long method", `{"jsonrpc":"2.0","id":1,"method":"` + strings.Repeat("m", 200) + `"}`, CodeInvalidRequest, "method"},
	} {
		_, err := Parse([]byte(c.body))
		var se *SyntaxError
		if !errors.As(err, &se) || se.Code != c.code || !strings.Contains(se.Text, c.says) {
			t.Errorf("%s: %v, want code %d and %q", c.name, err, c.code, c.says)
		}
	}
}

func TestParseLenientAcceptsNonconformingServerMessages(t *testing.T) {
	tree := strings.Repeat(`{"children":[`, 100) + strings.Repeat("]}", 100)
	for _, c := range []struct {
		name, body string
		kind       Kind
		result     string
	}{
		{"a text cut within a character", `{"jsonrpc":"2.0","id":1,"result":{"text":"\ud83d"}}`, Response, `{"text":"\ud83d"}`},
		{"bytes that are no text", "{\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{\"text\":\"\xff\"}}", Response, "{\"text\":\"\xff\"}"},
		{"a tree", `{"jsonrpc":"2.0","id":1,"result":` + tree + `}`, Response, tree},
		{"no version", `{"id":1,"result":{}}`, Response, "{}"},
		{"an error that is null", `{"jsonrpc":"2.0","id":1,"result":{},"error":null}`, Response, "{}"},
		{"odd params", `{"jsonrpc":"2.0","method":"notifications/message","params":{"level":3,"name":{},"Name":1}}`, Notification, ""},
		{"null for params", `{"jsonrpc":"2.0","method":"notifications/tools/list_changed","params":null}`, Notification, ""},
	} {
		m, err := ParseLenient([]byte(c.body))
		if err != nil || m.Kind != c.kind || string(m.Result) != c.result {
			t.Errorf("%s: got %+v, %v; want kind %d and result %s", c.name, m, err, c.kind, c.result)
		}
	}
	for _, body := range []string{"", "ping", "[]", `{"jsonrpc":"2.0"}`, `{"id":1,"result":{}} x`, `{"id":1,"result":{},"result":{}}`} {
		if m, err := ParseLenient([]byte(body)); err == nil {
			t.Errorf("ParseLenient(%q) = %+v, want an error", body, m)
		}
	}
}

func TestJSONRPCIDComparisonIgnoresQuotingAndEscapes(t *testing.T) {
	for _, c := range []struct {
		asked, answered string
		same            bool
	}{
		{`1`, `1`, true},
		{`1`, `"1"`, true},
		{`"a"`, `"\u0061"`, true},
		{`1`, `2`, false},
		{`"a"`, `"b"`, false},
		{`1`, `null`, false},
		{`1`, ``, false},
		{`10`, `1e1`, false},
	} {
		if got := SameID(jsontext.Value(c.asked), jsontext.Value(c.answered)); got != c.same {
			t.Errorf("SameID(%s, %s) = %v, want %v", c.asked, c.answered, got, c.same)
		}
	}
}

func TestHeaderValuesAreEncodedAndDecoded(t *testing.T) {
	for v, want := range map[string]string{
		"query": "query", "": "", "a b": "a b", " a": "=?base64?IGE=?=", "ä": "=?base64?w6Q=?=", "a\r\nX: y": "=?base64?YQ0KWDogeQ==?=",
		"=?base64?YQ==?=": "=?base64?PT9iYXNlNjQ/WVE9PT89?=",
	} {
		got := EncodeHeaderValue(v)
		back, err := DecodeHeaderValue(got)
		if got != want || err != nil || back != v {
			t.Errorf("%q: encoded %q, decoded %q, %v; want %q", v, got, back, err, want)
		}
	}
	for _, bad := range []string{"=?base64?YQ=?=", "=?base64?!!!!?=", "=?base64?/w==?=", "ä", "a\x00"} {
		if v, err := DecodeHeaderValue(bad); !errors.Is(err, ErrHeaderValue) {
			t.Errorf("DecodeHeaderValue(%q) = %q, %v, want ErrHeaderValue", bad, v, err)
		}
	}
}

func TestCheckHeadersRequiresHeadersToMatchTheMessage(t *testing.T) {
	m, err := Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"ä",` +
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28"}}}`))
	if err != nil {
		t.Fatal(err)
	}
	good := map[string]string{HeaderVersion: Version20260728, HeaderMethod: "tools/call", HeaderName: "=?base64?w6Q=?="}
	for _, c := range []struct{ name, header, value, says string }{
		{"as it should be", "", "", ""},
		{"other version", HeaderVersion, "2025-11-25", "Version"},
		{"no version", HeaderVersion, "", "missing"},
		{"other method", HeaderMethod, "Tools/Call", "Mcp-Method"},
		{"no method", HeaderMethod, "", "missing"},
		{"other name", HeaderName, "a", "Mcp-Name"},
		{"no name", HeaderName, "", "missing"},
		{"bad encoding", HeaderName, "=?base64?%?=", "not encoded"},
	} {
		h := http.Header{}
		for k, v := range good {
			h.Set(k, v)
		}
		if c.header != "" {
			h.Del(c.header)
			if c.value != "" {
				h.Set(c.header, c.value)
			}
		}
		err := CheckHeaders(h, m)
		if (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: got error %v, want %q", c.name, err, c.says)
		}
	}
	h := http.Header{HeaderVersion: {Version20260728}, HeaderMethod: {"tools/call", "ping"}, HeaderName: {"=?base64?w6Q=?="}}
	if err := CheckHeaders(h, m); err == nil {
		t.Error("CheckHeaders accepted a duplicate header")
	}
}

func TestServerSentEventsAreReadAndWritten(t *testing.T) {
	in := ": hello\n\nid: 1\ndata:\n\nevent: message\r\ndata: {\"a\":\r\ndata: 1}\r\n\r\nretry: 10\ndata:x\n\n"
	r := NewEventReader(strings.NewReader(in), 100)
	var out []byte
	for range 3 {
		e, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		out = AppendEvent(out, e)
	}
	if _, err := r.Next(); err == nil || err.Error() != "EOF" {
		t.Fatalf("Next at the end of the stream = %v, want EOF", err)
	}
	want := "id: 1\ndata: \n\nevent: message\ndata: {\"a\":\ndata: 1}\n\nretry: 10\ndata: x\n\n"
	if string(out) != want {
		t.Fatalf("written events = %q, want %q", out, want)
	}
	for name, c := range map[string]struct {
		in   string
		want error
	}{
		"cut in a line":   {"data: x", ErrEventCut},
		"cut in an event": {"data: x\n", ErrEventCut},
		"one long line":   {"data: " + strings.Repeat("x", 300) + "\n\n", ErrEventSize},
		"many lines":      {strings.Repeat("data: xxxxxxxx\n", 30) + "\n", ErrEventSize},
	} {
		if _, err := NewEventReader(strings.NewReader(c.in), 100).Next(); !errors.Is(err, c.want) {
			t.Errorf("%s: got error %v, want %v", name, err, c.want)
		}
	}
	e, err := NewEventReader(strings.NewReader("\ufeffdata: a\rdata: b\r\n\n"), 100).Next()
	if err != nil || string(e.Data) != "a\nb" {
		t.Errorf("event with a byte order mark and a bare carriage return = %q, %v, want both lines", e.Data, err)
	}
}

type stateSealer struct{}

func (stateSealer) Seals(member string) bool             { return member == MemberState }
func (stateSealer) Seal(_, value string) (string, error) { return "<" + value + ">", nil }

func copyReply(t testing.TB, in string, id string, chunk int) (string, Reply, error) {
	t.Helper()
	var out bytes.Buffer
	c := new(ReplyCopier)
	c.Start(&out, RequestIDs{jsontext.Value(id), jsontext.Value(id)}, stateSealer{})
	for b := []byte(in); len(b) > 0; {
		n := min(chunk, len(b))
		if _, err := c.Write(b[:n]); err != nil {
			return out.String(), c.Reply, err
		}
		b = b[n:]
	}
	return out.String(), c.Reply, c.Close()
}

func TestJSONRPCResponseIsCopiedCorrectlyInChunksOfAnySize(t *testing.T) {
	for _, chunk := range []int{1, 3, 7, 1 << 20} {
		for _, c := range []struct {
			in, out string
			reply   Reply
		}{
			{`{"jsonrpc":"2.0","id":7,"result":{"content":[{"isError":true,"requestState":"x"}],"isError":false}}`, "", Reply{HasResult: true}},
			{
				` { "result" : { "isError" : true , "resultType" : "complete" } , "id" : 7 , "jsonrpc":"2.0" } ` + "\n", "",
				Reply{HasResult: true, ToolError: true, ResultType: "complete"},
			},
			{`{"id":7,"error":{"code":-32602,"message":"}\"{"},"jsonrpc":"2.0"}`, "", Reply{IsError: true, Code: "-32602"}},
			{
				`{"id":7,"result":{"resultType":"input_required","requestState":"a\"\u00e4","inputRequests":{}}}`,
				`{"id":7,"result":{"resultType":"input_required","requestState":"<a\"ä>","inputRequests":{}}}`,
				Reply{HasResult: true, ResultType: "input_required"},
			},
			{`{"id":7,"result":{"request\u0053tate":"s"}}`, `{"id":7,"result":{"request\u0053tate":"<s>"}}`, Reply{HasResult: true}},
			{`{"id":7,"result":[{"requestState":"s"}]}`, "", Reply{HasResult: true}},
			{`{"id":"7","result":{}}`, `{"id":7,"result":{}}`, Reply{HasResult: true}},
			{`{"id":7,"result":{"error":1},"error":null}`, "", Reply{HasResult: true}},
			{`{"id":7,"result":null,"error":{"code":1}}`, "", Reply{HasResult: true, IsError: true, Code: "1"}},
			{`{"jsonrpc":"2.0","error":{"code":1}}`, "", Reply{IsError: true, Code: "1"}},
			{`{"id":null,"error":{"code":-32700}}`, `{"id":7,"error":{"code":-32700}}`, Reply{IsError: true, Code: "-32700"}},
		} {
			if c.out == "" {
				c.out = c.in
			}
			out, reply, err := copyReply(t, c.in, "7", chunk)
			if err != nil || out != c.out || reply != c.reply {
				t.Errorf("in chunks of %d: %s\ngot %s\n%+v, %v\nwant %s\n%+v", chunk, c.in, out, reply, err, c.out, c.reply)
			}
		}
	}
	for name, in := range map[string]string{
		"empty": "", "HTML": "<html>", "array": "[]", "cut": `{"id":7,"result":{"a":"`, "other id": `{"id":8,"result":{}}`,
		"no id":   `{"result":{}}`,
		"null id": `{"id":null,"result":{}}`, "two objects": `{"id":7,"result":{}}{}`, "data after": `{"id":7,"result":{}} x`,
		"neither": `{"id":7}`, "both": `{"id":7,"result":{},"error":{}}`, "object as id": `{"id":{},"result":{}}`,
		"error page": `{"error":"Bad Gateway"}`, "error page with a code": `{"error":{"code":502}}`, "only null": `{"id":7,"error":null}`,
		"task":         `{"id":7,"result":{"resultType":"task"}}`,
		"state number": `{"id":7,"result":{"requestState":7}}`, "second id": `{"id":7,"result":{},"id":8}`, "brackets": `{"id":7,"result":{}}}`,
	} {
		if out, _, err := copyReply(t, in, "7", 2); !errors.Is(err, ErrReply) {
			t.Errorf("%s: copied as %s, %v, want ErrReply", name, out, err)
		}
	}
}

func TestJSONObjectsAndArraysAreParsedEditedAndEncoded(t *testing.T) {
	o, err := ParseObject(jsontext.Value(`{ "b" : [1, 2] , "a":"x\n" }`))
	if err != nil {
		t.Fatal(err)
	}
	if s, ok := o.Text("a"); !ok || s != "x\n" {
		t.Fatalf("Text(\"a\") = %q, want x and a newline", s)
	}
	o = o.Set("c", jsontext.Value("null")).Set("b", jsontext.Value("2")).Set("a", nil).Set("none", nil)
	if got := string(o.JSON()); got != `{"b":2,"c":null}` {
		t.Fatalf("JSON = %s, want {\"b\":2,\"c\":null}", got)
	}
	items, err := ParseArray(jsontext.Value(`[ 1, {"a":[2]} ,"x"]`))
	if err != nil || string(Array(items)) != `[1,{"a":[2]},"x"]` {
		t.Fatalf("Array = %s (err %v), want the original array", Array(items), err)
	}
	for _, bad := range []string{`[1`, `{}`, `{"a":1,"a":2}`, `{"a":1} x`, ``} {
		_, errArray := ParseArray(jsontext.Value(bad))
		_, errObject := ParseObject(jsontext.Value(bad))
		if errArray == nil || (errObject == nil && bad != `{}`) {
			t.Errorf("the invalid input %s was accepted: array error %v, object error %v", bad, errArray, errObject)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x","arguments":{"a":[1,2]},"_meta":{}}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := Parse(body)
		if err != nil {
			var se *SyntaxError
			if !errors.As(err, &se) {
				t.Fatalf("Parse returned an error of the unexpected type %T: %v", err, err)
			}
			return
		}
		if !jsontext.Value(body).IsValid() {
			t.Fatal("Parse accepted invalid JSON")
		}
		for _, v := range []jsontext.Value{m.ID, m.Params(), m.Result, m.Error, m.Arguments, m.Meta.Raw} {
			if v != nil && !v.IsValid() {
				t.Fatalf("a parsed part is not valid JSON: %q", v)
			}
		}
	})
}

func FuzzHeaderValue(f *testing.F) {
	f.Add("=?base64?YQ==?=")
	f.Fuzz(func(t *testing.T, v string) {
		if d, err := DecodeHeaderValue(v); err == nil {
			if back, err := DecodeHeaderValue(EncodeHeaderValue(d)); err != nil || back != d {
				t.Fatalf("%q decodes as %q, but as %q, %v after encoding it again", v, d, back, err)
			}
		}
	})
}

func FuzzEvents(f *testing.F) {
	f.Add([]byte("id: 1\nevent: message\ndata: {}\n\n"))
	f.Fuzz(func(t *testing.T, in []byte) {
		r := NewEventReader(bytes.NewReader(in), 1<<10)
		for {
			e, err := r.Next()
			if err != nil {
				return
			}
			again, err := NewEventReader(bytes.NewReader(AppendEvent(nil, e)), 4<<10).Next()
			if err != nil || !bytes.Equal(again.Data, e.Data) || again.ID != e.ID || again.Type != e.Type {
				t.Fatalf("event %+v reads back as %+v, %v, want the same", e, again, err)
			}
		}
	})
}

func FuzzReply(f *testing.F) {
	f.Add(`{"jsonrpc":"2.0","id":7,"result":{"requestState":"x"}}`, 3)
	f.Fuzz(func(t *testing.T, in string, chunk int) {
		whole, _, errWhole := copyReply(t, in, "7", 1<<30)
		parts, _, errParts := copyReply(t, in, "7", max(1, chunk%16))
		if (errWhole == nil) != (errParts == nil) || (errWhole == nil && whole != parts) {
			t.Fatalf("copying in one piece gives %q (%v), but in chunks %q (%v)", whole, errWhole, parts, errParts)
		}
	})
}
