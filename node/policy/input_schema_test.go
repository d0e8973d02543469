package policy

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestArgumentsNotDeclaredInTheToolsInputSchemaAreDetected(t *testing.T) {
	const arguments = `{"amout":1,"to":{"iban":"x","bci":"y"}}`
	for _, c := range []struct {
		schema, says string
		isForbidden  bool
	}{
		{`{"properties":{"amount":{},"to":{}},"additionalProperties":false}`, "`amout`: it has amount, to", true},
		{`{"properties":{"amount":{},"to":{}}}`, "`amout`", false},
		{`{"properties":{"to":{"properties":{"iban":{},"bic":{}},"additionalProperties":false}}}`, "`to.bci`", true},
		{`{"additionalProperties":false}`, "it has none", true},
		{`{"properties":{"amout":{},"to":{}},"additionalProperties":false}`, "", false},
		{`{"properties":{"to":{}},"additionalProperties":{"type":"number"}}`, "", false},
		{`{"patternProperties":{".*":{}},"additionalProperties":false}`, "", false},
		{`{"type":"object"}`, "", false},
		{``, "", false},
	} {
		got, isForbidden := UnknownArgument(&raftfsm.Tool{Upstream: "u", Name: "t", InputSchema: []byte(c.schema)}, []byte(arguments))
		if (got == "") != (c.says == "") || !strings.Contains(got, c.says) || isForbidden != c.isForbidden {
			t.Errorf("%s: got %q, %v; want %q, %v", c.schema, got, isForbidden, c.says, c.isForbidden)
		}
	}
}
