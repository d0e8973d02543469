package auditrecord

import (
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// encoder appends fields to a JSON object that already has at least one. Each name argument includes its comma, quotes and colon. It exists
// because every call writes two records, and encoding/json is four times slower.
type encoder struct{ to []byte }

func (e *encoder) quote(text string) {
	if isPlain(text) {
		e.to = append(append(append(e.to, '"'), text...), '"')
		return
	}
	e.to, _ = jsontext.AppendQuote(e.to, text) // invalid UTF-8 becomes U+FFFD, as in encoding/json
}

// Quote returns text as a JSON string, escaped as in the log, which differs from encoding/json.
func Quote(text string) []byte {
	var e encoder
	e.quote(text)
	return e.to
}

func (e *encoder) text(name, text string) {
	if text != "" {
		e.to = append(e.to, name...)
		e.quote(text)
	}
}

func (e *encoder) texts(name string, list []string) {
	if len(list) == 0 {
		return
	}
	e.to = append(append(e.to, name...), '[')
	for i, text := range list {
		if i > 0 {
			e.to = append(e.to, ',')
		}
		e.quote(text)
	}
	e.to = append(e.to, ']')
}

func (e *encoder) number(name string, n int64) {
	if n != 0 {
		e.to = strconv.AppendInt(append(e.to, name...), n, 10)
	}
}

func (e *encoder) value(name string, value []byte) {
	if len(value) > 0 {
		e.to = append(append(e.to, name...), value...)
	}
}

// AppendJSON appends the record as JSON, without its hash. The output must match Record's struct tags.
func (r *Record) AppendJSON(to []byte) []byte {
	e := encoder{append(r.Time.AppendFormat(append(to, `{"time":"`...), time.RFC3339Nano), '"')}
	for _, must := range [...]struct{ name, text string }{{`,"id":`, r.ID}, {`,"kind":`, string(r.Kind)}, {`,"node":`, r.Node}} {
		e.to = append(e.to, must.name...)
		e.quote(must.text)
	}
	e.text(`,"agent":`, r.Agent)
	e.text(`,"user":`, r.User)
	e.text(`,"workload":`, r.Workload)
	e.texts(`,"act":`, r.Act)
	e.text(`,"token":`, r.Token)
	e.text(`,"address":`, r.Address)
	e.text(`,"clientName":`, r.ClientName)
	e.text(`,"upstream":`, r.Upstream)
	e.text(`,"method":`, r.Method)
	e.text(`,"item":`, r.Item)
	e.text(`,"era":`, r.Era)
	e.text(`,"decision":`, r.Decision)
	e.text(`,"reason":`, r.Reason)
	e.texts(`,"policies":`, r.Policies)
	e.text(`,"shadow":`, r.Shadow)
	e.text(`,"after":`, r.After)
	e.text(`,"approval":`, r.Approval)
	e.text(`,"credential":`, r.Credential)
	e.number(`,"generation":`, int64(r.Generation))
	if r.ArgumentsSHA256 != (Digest{}) {
		e.to = append(hex.AppendEncode(append(e.to, `,"argumentsSHA256":"`...), r.ArgumentsSHA256[:]), '"')
	}
	e.number(`,"stalenessMillis":`, r.StalenessMillis)
	if r.Stale {
		e.to = append(e.to, `,"stale":true`...)
	}
	e.texts(`,"checks":`, r.Checks)
	e.texts(`,"redactions":`, r.Redactions)
	e.text(`,"status":`, r.Status)
	e.text(`,"code":`, r.Code)
	e.text(`,"cause":`, string(r.Cause))
	if r.Unsent {
		e.to = append(e.to, `,"unsent":true`...)
	}
	e.text(`,"error":`, r.Error)
	e.text(`,"refusal":`, r.Refusal)
	e.number(`,"micros":`, r.Micros)
	e.number(`,"bytes":`, r.Bytes)
	e.text(`,"trace":`, r.Trace)
	e.text(`,"subject":`, r.Subject)
	e.text(`,"change":`, r.Change)
	e.texts(`,"groups":`, r.Groups)
	e.text(`,"by":`, r.By)
	e.text(`,"revision":`, r.Revision)
	if !r.MissingSince.IsZero() {
		e.text(`,"missingSince":`, r.MissingSince.Format(time.RFC3339Nano))
	}
	if r.Masked {
		e.to = append(e.to, `,"masked":true`...)
	}
	if r.ContentOmitted {
		e.to = append(e.to, `,"contentOmitted":true`...)
	}
	// Claims and content come last, because they can have members with any name. Code that scans lines for a field takes the first one.
	if claims := r.encodeClaims(); claims != nil {
		e.to = append(append(e.to, `,"claims":`...), claims...)
	}
	e.value(`,"arguments":`, r.Arguments)
	e.value(`,"result":`, r.Result)
	return append(e.to, '}')
}

// isPlain reports whether text needs no escaping in a JSON string.
func isPlain(text string) bool {
	for i := range len(text) {
		if !plain[text[i]] {
			return false
		}
	}
	return true
}

var plain = func() (plain [256]bool) {
	for c := ' '; c <= '~'; c++ {
		plain[c] = c != '"' && c != '\\'
	}
	return plain
}()

func (r *Record) encodeClaims() []byte {
	if r.claimsJSON != nil || len(r.Claims) == 0 {
		return r.claimsJSON
	}
	claims, _ := json.Marshal(r.Claims) // cannot fail for strings
	return claims
}
