package resources

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lossesTimeout limits the search for everyone who loses access.
const lossesTimeout = 5 * time.Second

type withdrawalInput struct {
	DryRun bool `query:"dryRun" doc:"Report the edits and who loses access, without changing anything."`
	Body   wire.WithdrawalRequest
}

func (a *API) serveWithdrawAccess(ctx context.Context, in *withdrawalInput) (*wire.WithdrawalAnswer, error) {
	w, out := in.Body.Withdrawal, &wire.WithdrawalAnswer{}
	var plan permissions.Plan
	version, _ := a.Policies.Current()
	inspector := permissions.Inspector{Policies: version, Now: a.Clock()}
	terms := wire.ChangeTerms{Message: cmp.Or(in.Body.Message, fmt.Sprintf("Take back %.200s from %s", w.Target(), w.Grantee))}
	list := func(v raftfsm.View) (edits []*edit, err error) {
		if err := lookup.ResolveGrantee(v, &w.Grantee); err != nil {
			return nil, err
		}
		inspector.View, inspector.Policies = v, inspector.Policies.At(v)
		if plan, err = inspector.Plan(w); errors.Is(err, permissions.ErrNotPermitted) {
			return nil, huma.Error409Conflict(fmt.Sprintf("no policy permits %s to %s, so there is nothing to take back", w.Target(), w.Grantee))
		} else if err != nil {
			return nil, err
		}
		var request wire.ChangeRequest
		request, out.Digest, err = changeOf(v, plan)
		if err != nil {
			return nil, err
		}
		if in.Body.Digest != "" && in.Body.Digest != out.Digest {
			return nil, huma.Error409Conflict("nothing was taken back, because the policies have changed since the preview: review it again")
		}
		return a.editsOf(v, &request)
	}
	answer, err := a.answerChange(ctx, change{ChangeMode: wire.ChangeMode{DryRun: in.DryRun}, ChangeTerms: terms, list: list})
	if err != nil {
		return nil, err
	}
	out.ChangeAnswer, out.Method = *answer, plan.Method
	if in.DryRun {
		limited, cancel := context.WithTimeout(ctx, lossesTimeout)
		defer cancel()
		out.Losses, out.Notes, err = inspector.Losses(limited, plan)
	}
	return out, err
}

// changeOf returns the change that carries out a plan, and a digest of its policies before and after.
func changeOf(v raftfsm.View, plan permissions.Plan) (change wire.ChangeRequest, digest string, err error) {
	hash := sha256.New()
	add := func(name string, after []byte) {
		var version uint64
		if stored, ok := v.Policy(name); ok {
			version = stored.ModifyIndex
		}
		fmt.Fprintf(hash, "%s %d %s\n", name, version, after)
	}
	for _, document := range plan.Put {
		text, err := json.Marshal(document)
		if err != nil {
			return change, "", err
		}
		change.Documents = append(change.Documents, text)
		add(document.Metadata.Name, text)
	}
	for _, name := range plan.Delete {
		change.Delete = append(change.Delete, wire.ResourceName{Kind: manifest.KindPolicy, Name: name})
		add(name, nil)
	}
	return change, fmt.Sprintf("%x", hash.Sum(nil)), nil
}
