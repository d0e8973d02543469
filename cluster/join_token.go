package cluster

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// JoinTerms define which nodes a join token admits.
type JoinTerms struct {
	Role    raftfsm.NodeRole
	Regions []string // empty means any region
	Uses    int      // how many nodes may join with the token; a token for a voter has only one use
	TTL     time.Duration
	By      string // the token's creator
	// IssuingUser is as in raftfsm.JoinToken.
	IssuingUser string
	// SharedName is a host that edges may advertise although it is not their own; see pki.EdgeName.
	SharedName string
}

// NewJoinToken creates and stores a join token. It returns the token's secret text, which cannot be retrieved later, its record and the log
// index of the write.
func (js *joinService) NewJoinToken(ctx context.Context, terms JoinTerms) (crypto.Secret, *raftfsm.JoinToken, uint64, error) {
	text, record, err := js.makeJoinToken(terms)
	if err != nil {
		return crypto.Secret{}, nil, 0, err
	}
	res, err := js.writer.Apply(ctx, &raftfsm.PutJoinToken{Time: time.Now().UnixMilli(), Token: *record})
	return text, record, res.Index, err
}

func (js *joinService) makeJoinToken(terms JoinTerms) (crypto.Secret, *raftfsm.JoinToken, error) {
	c, ok := js.Read().Cluster()
	if !ok {
		return crypto.Secret{}, nil, errNotFormed
	}
	block, _ := pem.Decode(c.CACert)
	if block == nil {
		return crypto.Secret{}, nil, errors.New("the cluster's CA certificate is not valid PEM")
	}
	pin, err := pki.CertificateKeyHash(block.Bytes)
	if err != nil {
		return crypto.Secret{}, nil, err
	}
	token, err := crypto.NewJoinToken(pin)
	if err != nil {
		return crypto.Secret{}, nil, err
	}
	record := &raftfsm.JoinToken{
		ID: token.ID, PublicKey: token.PublicKey(), Role: terms.Role, Regions: terms.Regions, By: terms.By,
		ExpireTime: time.Now().Add(terms.TTL).UnixMilli(), SharedName: pki.CanonicalHost(terms.SharedName), IssuingUser: terms.IssuingUser,
	}
	if terms.Uses > 1 {
		record.Uses = terms.Uses
	}
	return token.Text(), record, nil
}

// authenticateJoin verifies the request's signature or pod token, and returns the matching join token.
func (js *joinService) authenticateJoin(ctx context.Context, in JoinRequest) (*raftfsm.JoinToken, error) {
	if len(in.PodToken) > 0 {
		return js.podJoinToken(ctx, in)
	}
	t, ok := js.Read().JoinToken(in.TokenID)
	if !ok {
		return nil, errUnknownToken
	}
	if err := crypto.VerifyJoin(t.PublicKey, in.statement(), in.Signature); err != nil {
		return nil, fmt.Errorf("the join token is wrong: %w", err)
	}
	if err := js.Read().CheckJoinTokenIssuer(t); err != nil && t.Usable(time.Now().UnixMilli()) && !t.Admitted(in.Node) {
		return nil, fmt.Errorf("the join token is refused, because %w: create a new one with `sallyport node token create`", err)
	}
	return t, nil
}
