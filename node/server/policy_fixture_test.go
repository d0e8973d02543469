package server

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (f *fixture) policy(name, cedar string) {
	f.t.Helper()
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: cedar}})
}

// These list items have unusual spacing, escapes and numbers, which the gateway must pass on unchanged.
const (
	toolItem     = `{"name":"%s",  "inputSchema":{"type":"object","x-big":9007199254740993,"x-vendor":{"\u00fc":[1.0,1e3]}},"title":"T\u0026"}`
	promptItem   = `{ "name":"%s","arguments":[]}`
	resourceItem = `{"uri":"test://%s","name":"r" ,"size":9007199254740993}`
	templateItem = `{"uriTemplate":"test://%s/{id}","name":"r"}`
)

func serveLists(w http.ResponseWriter, s *upstreamRequest) {
	items := func(format string) string {
		return "[" + fmt.Sprintf(format, "open") + "," + fmt.Sprintf(format, "closed") + " , " + fmt.Sprintf(format, "limited") + "]"
	}
	const more = `"ttlMs":60000,"cacheScope":"public","x-more":[ 1 ]`
	switch s.Method {
	case "tools/list":
		reply(w, s, `{"tools":`+items(toolItem)+`,`+more+`}`)
	case "prompts/list":
		reply(w, s, `{"prompts":`+items(promptItem)+`,`+more+`}`)
	case "resources/list":
		reply(w, s, `{"resources":`+items(resourceItem)+`,`+more+`}`)
	case "resources/templates/list":
		reply(w, s, `{"resourceTemplates":`+items(templateItem)+`,`+more+`}`)
	default:
		serveSuccess(w, s)
	}
}

func (f *fixture) redaction(r raftfsm.Redaction) {
	f.t.Helper()
	if r.Action == "" {
		r.Action = raftfsm.RedactionMask
	}
	f.apply(&raftfsm.PutRedaction{Redaction: r})
}

// writeInPieces flushes the text 9 bytes at a time, so that the values to be redacted are split across writes.
func writeInPieces(w http.ResponseWriter, text string) {
	rc := http.NewResponseController(w)
	for piece := range slices.Chunk([]byte(text), 9) {
		_, _ = w.Write(piece)
		_ = rc.Flush()
	}
}

const (
	staffMayUseNotes = `permit (principal in Group::\"corp#staff\", action, resource in Upstream::\"notes\");`
	usersMayUseNotes = `permit (principal is User, action, resource in Upstream::\"notes\");`
)
