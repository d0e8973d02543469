package mcp

import "testing"

func TestParseEnvelopeClassifiesMessagesWithoutValidatingTheirContent(t *testing.T) {
	for body, want := range map[string]Kind{
		`{"id":1.5,"method":"ping"}`:                                       Request,
		`{"id":1,"method":"completion/complete"}`:                          Request,
		`{"method":"a","params":{"name":1,"name":"b"}}`:                    Notification,
		`{"id":1,"result":{"x":1,"x":2}}`:                                  Response,
		`{"error":{"code":1}}`:                                             Response,
		`{"id":null,"method":"ping"}`:                                      0,
		`{"id":1}`:                                                         0,
		`[{"id":1,"method":"ping"}]`:                                       0,
		`{"id":1,"method":"a","params":{"notifications":{"taskIds":[1]}}}`: Request,
	} {
		var got Kind
		m, err := ParseEnvelope([]byte(body))
		if err == nil {
			got = m.Kind
		}
		if got != want {
			t.Errorf("ParseEnvelope(%s) has kind %d (err %v), want %d", body, got, err, want)
		}
	}
}
