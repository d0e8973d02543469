package credential

import (
	"context"
	"encoding/json"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// previewRequest asks a node of an upstream's regions for a preview.
type previewRequest struct {
	URL      string        `json:"url"`
	Header   string        `json:"header,omitempty"`
	ClientID string        `json:"clientID,omitempty"`
	Secret   previewSecret `json:"secret"`
	Scopes   []string      `json:"scopes,omitempty"`
}

// previewSecret is a secret that can be sent to another node, and still cannot be printed.
type previewSecret struct{ crypto.Secret }

// MarshalJSON implements json.Marshaler.
func (s previewSecret) MarshalJSON() ([]byte, error) { return json.Marshal(s.Expose()) }

// UnmarshalJSON implements json.Unmarshaler.
func (s *previewSecret) UnmarshalJSON(text []byte) error {
	var value []byte
	err := json.Unmarshal(text, &value)
	s.Secret = crypto.NewSecret(value)
	return err
}

// Preview runs discovery for an upstream that has not been applied yet, under the usual address restrictions, and lists its tools. It uses
// only the upstream's URL and regions, and stores nothing. c may be zero.
func (m *Manager) Preview(ctx context.Context, u *raftfsm.Upstream, c PreviewCredential) (Preview, error) {
	result, err := m.previewTask.Run(ctx, u, func(toEdge bool) (previewRequest, error) {
		if toEdge && c.ClientID != "" {
			return previewRequest{URL: u.URL}, nil
		}
		return previewRequest{URL: u.URL, Header: c.Header, ClientID: c.ClientID, Secret: previewSecret{c.Secret}, Scopes: c.Scopes}, nil
	})
	p := result.Output
	if result.IsFromEdge && c.ClientID != "" && len(p.Tools) == 0 {
		p.ToolsProblem = "an edge contacts this server, and may not see a client secret: add the server, and then test it"
	}
	return p, err
}

func (m *Manager) servePreview(ctx context.Context, r previewRequest) (Preview, error) {
	c := PreviewCredential{Header: r.Header, ClientID: r.ClientID, Secret: r.Secret.Secret, Scopes: r.Scopes}
	return m.previewHere(ctx, &raftfsm.Upstream{Name: "preview", URL: r.URL, Grant: raftfsm.GrantNone}, c)
}
