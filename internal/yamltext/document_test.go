package yamltext

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"
)

type node struct {
	ID      string            `json:"id"`
	Region  string            `json:"region"`
	Most    uint32            `json:"most"`
	On      bool              `json:"on"`
	Labels  map[string]string `json:"labels"`
	Nodes   []node            `json:"nodes"`
	Details jsontext.Value    `json:"details"`
}

func decode(t *testing.T, text string) (node, error) {
	t.Helper()
	documents, err := Parse([]byte(text))
	if err != nil || len(documents) != 1 {
		t.Fatalf("parsed %d documents (err %v), want 1", len(documents), err)
	}
	var n node
	return n, documents[0].Decode(&n, jsonv2.RejectUnknownMembers(true))
}

func TestYAMLNumbersAndBooleansAreDecodedVerbatimIntoStringFields(t *testing.T) {
	for _, written := range []string{
		"010", "1.10", "0x1F", "1_000", "+5", ".5", "1e3", "12345678901234567890", "True", "false", "yes", "2026-01-31", "-0", "0", "~x", "08",
		"1.",
	} {
		n, err := decode(t, "id: "+written+"\nlabels: {a: "+written+", "+written+": b}\nnodes:\n- id: "+written+" # comment\n")
		if err != nil || n.ID != written || n.Labels["a"] != written || n.Labels[written] != "b" || n.Nodes[0].ID != written {
			t.Errorf("%s is read as %+v, %v, want the text as written", written, n, err)
		}
	}
}

func TestScalarsAnchorsAndMergeKeysAreDecoded(t *testing.T) {
	for text, want := range map[string]string{
		`most: 100`:                              `100 false`,
		"most: 1 # caf\xe9":                      `1 false`,
		"details: \"a\r\n  b\"\r\n":              `0 false "a b"`,
		`most: "100"`:                            `100 false`,
		`most: 1_000`:                            `1000 false`,
		`on: true`:                               `0 true`,
		`on: "True"`:                             `0 true`,
		`{"most": "7", "on": false}`:             `7 false`,
		`details: {a: 0x10, b: [1.50, True, ~]}`: `0 false {"a":16,"b":[1.5,true,null]}`,
		"details: &a {x: 1}\nnodes: [details: *a]":                                          `0 false {"x":1}`,
		"nodes:\n- &a {most: 1, on: true}\n- <<: *a\n  most: 2\n- <<: [{region: eu}, *a]\n": `0 false 1 true 2 true 1 true eu`,
	} {
		n, err := decode(t, text)
		if got := describe(n); err != nil || got != want {
			t.Errorf("%s is read as %s, %v; want %s", text, got, err, want)
		}
	}
}

func describe(n node) string {
	text, _ := jsonv2.Marshal([]any{n.Most, n.On})
	got := strings.NewReplacer("[", "", "]", "", ",", " ").Replace(string(text))
	if len(n.Details) > 0 {
		got += " " + string(n.Details)
	}
	for _, each := range n.Nodes {
		if each.Details == nil {
			got += " " + describe(each)
		}
	}
	return strings.TrimSpace(got + " " + n.Region)
}

func TestYAMLErrorsIncludeTheLineAndColumn(t *testing.T) {
	bomb := "a: &a [x,x,x,x,x,x,x,x,x,x]\n"
	for _, name := range []string{"b", "c", "d", "e", "f"} {
		before := string(name[0] - 1)
		bomb += name + ": &" + name + " [" + strings.TrimSuffix(strings.Repeat("*"+before+",", 10), ",") + "]\n"
	}
	for text, want := range map[string]string{
		"a: 1\na: 2\n":                   "2:1: ",
		`{"a": 1, "a": 2}`:               "1:10: ",
		"a: !!str 1":                     "1:4: tags are not supported",
		"a: *b":                          "1:4: refers to an undefined anchor",
		"a: &b [*b]":                     "1:8: refers to an undefined anchor",
		"<<: 1":                          "1:5: cannot be merged because it is not a mapping",
		"? [a]\n: b":                     "1:1: complex keys are not supported",
		"```yaml\na: 1\n```":             "1:1: ``` is a Markdown code fence",
		"// all\n{\"a\": 1}":             "1:1: // does not start a comment",
		"a: 1\nb:\u00a02\n":              "2:3: has U+00A0",
		"a: 1\nb: Kr\xe4fte\n":           "2:4: has a character of another encoding",
		"a: |\n  Kr\xe4fte\n":            "has a character of another encoding",
		"# a\r\n# b\r\nc: 1\r\nc: 2\r\n": "4:1: ",
		"a: 1\r---\r---\ra: *b\r":        "4:4: ",
		"a: [\n":                         "1:4: ",
		strings.Repeat("[", 9999):        "1:33: is nested more than 32 deep",
		bomb:                             "the document is too large after expanding its aliases",
	} {
		_, err := Parse([]byte(text))
		var located *Error
		if !errors.As(err, &located) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v, want %q", text, err, want)
		}
	}
}

func TestJSONPointerIsResolvedToALineAndColumn(t *testing.T) {
	for text, want := range map[string]string{
		"a:\n  b: [1,\n    {c: 2}]\n":               "2:3 3:6",
		"{\n\"a\": {\n \"b\": [1,\n  {\"c\": 2}]}}": "3:2 4:4",
	} {
		documents, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got := documents[0].Place("/a/b").String() + " " + documents[0].Place("/a/b/1/c/x").String(); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestLineNumbersAreCorrectInAFileWithManyYAMLDocuments(t *testing.T) {
	text := "# all\n"
	for i := range 5000 {
		text += fmt.Sprintf("---\nid: n%d\ntext: |\n  --- none\n\n", i)
	}
	documents, err := Parse([]byte(text))
	if err != nil || len(documents) != 5000 || documents[4999].Place("/id").Line != 1+5*4999+2 {
		t.Errorf("parsed %d documents (err %v), want 5000 with their line numbers", len(documents), err)
	}
	var wrong *Error
	if _, err = Parse([]byte(text + "---\na: [\n")); !errors.As(err, &wrong) || wrong.Line != 1+5*5000+2 {
		t.Errorf("Parse = %v, want an error in line %d", err, 1+5*5000+2)
	}
}

func TestLargeYAMLDocumentsCanBeWrittenAndParsedAgain(t *testing.T) {
	small, large := `{"id":"a"}`, `{"details":["x"`+strings.Repeat(`,"x"`, maxTokens)+`]}`
	var file bytes.Buffer
	for _, document := range []string{large, small, large} {
		file.WriteString("---\n")
		if err := WriteDocument(&file, []byte(document)); err != nil {
			t.Fatal(err)
		}
	}
	documents, err := Parse(file.Bytes())
	if err != nil || len(documents) != 3 || !strings.Contains(file.String(), "\nid: a\n") {
		t.Fatalf("parsed %d documents (err %v), want 3 in block style", len(documents), err)
	}
	if got := strings.Count(string(documents[2].JSON()), "x"); got != maxTokens+1 || documents[0].Place("/details").Line != 3 {
		t.Errorf("%d items, the first list at %s, want %d items and line 3", got, documents[0].Place("/details"), maxTokens+1)
	}
}

func TestListItemsKeepTheirSourceTextAndPositions(t *testing.T) {
	documents, err := Parse([]byte("{\"items\": [\n{\"id\": 1.10},\n{\"id\": \"b\"}]}\n{\"id\": \"c\"}"))
	if err != nil || len(documents) != 2 || len(documents[1].Items()) != 0 {
		t.Fatalf("parsed %d documents (err %v), want 2, the second without items", len(documents), err)
	}
	items := documents[0].Items()
	var n node
	if err := items[0].Decode(&n); err != nil || n.ID != "1.10" || len(items) != 2 || items[1].Place("/id").String() != "3:2" {
		t.Errorf("first item = %+v (err %v), second at %s; want id 1.10 and 3:2", n, err, items[1].Place("/id"))
	}
}

func TestYAMLParserLeavesJSONDocumentsOfAnySizeUnchanged(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOfN(rapid.MapOf(rapid.String(), rapid.Float64()), 1, 20).Draw(t, "values")
		text, err := jsonv2.Marshal(want, jsontext.AllowInvalidUTF8(true))
		if err != nil {
			t.Fatal(err)
		}
		documents, err := Parse(text)
		if err != nil || len(documents) != 1 || string(documents[0].JSON()) != string(text) {
			t.Fatalf("the JSON %s was not read unchanged (err %v)", text, err)
		}
	})
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"a: &a [x]\nb: *a\n", "- |\n  x\n- >-\n  y\n- 'z'\n", `{"a": [1, 2.0e1]}`, "<<: {a: 1}\nb: 010", "? a\n: b",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		documents, err := Parse([]byte(text))
		if err != nil {
			return
		}
		for _, d := range documents {
			if !d.JSON().IsValid() {
				t.Fatalf("%q converts to the invalid JSON %s", text, d.JSON())
			}
			d.Place("/a/0")
		}
	})
}
