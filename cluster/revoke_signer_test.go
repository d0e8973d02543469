package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// signRevocation returns an encoded revocation of the token, signed by n. It bypasses revocation.Sign, which would refuse an edge's key.
func (n *simNode) signRevocation(token string) []byte {
	n.s.t.Helper()
	e := revocation.Event{Time: time.Now().UnixMilli(), Chain: n.identity.Chain(), Revocation: raftfsm.Revocation{
		ID: "r-" + token, Kind: raftfsm.RevokeToken, Subject: token, By: "test", Origin: n.id, OriginIndex: n.State().Applied(),
	}}
	encoding, _ := cbor.CoreDetEncOptions().EncMode()
	content, _ := encoding.Marshal(map[int]any{1: n.record().ID, 2: e.Revocation, 3: e.Time})
	e.Signature, _ = n.identity.Key.Sign("sallyport revocation v1", content)
	data, err := e.Encode()
	if err != nil {
		n.s.t.Fatal(err)
	}
	return data
}

func TestOnlyRevocationsSignedByAVoterAreAccepted(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		voter, edge := voters[0], edges[0]
		revoked := func(token string) bool { return voter.Read().Revoked(raftfsm.RevokeToken, token, 0) }
		for token, send := range map[string]func(event []byte) error{
			"pushed": func(event []byte) error {
				_, err := ask[struct{}](testContext(t), edge.peerNet.peer, voter.id, pathPush, event)
				return err
			},
			"submitted": func(event []byte) error {
				_, err := ask[uint64](testContext(t), edge.peerNet.peer, voter.id, pathSubmit, event)
				return err
			},
		} {
			s.gatewayToken(token)
			if err := send(edge.signRevocation(token)); err == nil || !strings.Contains(err.Error(), "not a voter") || revoked(token) {
				t.Errorf("%s with the edge's signature: error %v, revoked %v; want a refusal without effect", token, err, revoked(token))
			}
			if err := send(voter.signRevocation(token)); err != nil || !revoked(token) {
				t.Errorf("%s with the voter's signature: error %v, revoked %v; want the token revoked", token, err, revoked(token))
			}
		}
	})
}
