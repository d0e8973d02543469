package tokens

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxIssuedRounds limits how often a request revokes the admin tokens that were issued while it revoked their issuers.
	maxIssuedRounds = 8
	// maxParallelRevocations is high because each revocation may wait for a node that is cut off.
	maxParallelRevocations = 64
)

// revokeAdminToken revokes an admin token, and either names or revokes those that derive from it. They stay valid by default, because a
// rotation issues the new token with the old one.
func (a *API) revokeAdminToken(
	ctx context.Context, r revoker.Request, ended string, withIssued bool,
) (_ *wire.RevocationAnswer, err error) {
	var p revoker.Ended
	var issued []string
	if withIssued {
		p, issued, err = a.revokeWithIssued(ctx, r)
	} else {
		p, err = a.Cluster.Revoke(ctx, r)
		a.catchUpAfter(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	answer := a.followRevocation(ctx, r, p, ended)
	a.reportIssued(ctx, answer, r.Subject, issued)
	return answer, nil
}

// validIssuedWith returns the valid admin tokens that derive from a token.
func (a *API) validIssuedWith(id string) []*raftfsm.AdminToken {
	v := a.Store.Read()
	return slices.DeleteFunc(v.AdminTokensIssuedWith(id), func(t *raftfsm.AdminToken) bool {
		return tokenState(v.AdminTokenRevoked(t), t.ExpireTime, a.Clock()) != wire.TokenActive
	})
}

// revokeWithIssued revokes an admin token and those that derive from it, and returns the ids of the latter. Each gets its own revocation,
// so that it is audited and takes effect without a majority too.
//
// A revoked token can revoke nothing more. The caller's token is therefore spared, or revoked last if it is the subject.
func (a *API) revokeWithIssued(ctx context.Context, r revoker.Request) (_ revoker.Ended, issued []string, _ error) {
	who := route.Caller(ctx)
	if _, ok := a.Store.Read().AdminToken(r.Subject); !ok {
		return revoker.Ended{}, nil, huma.Error422UnprocessableEntity(msgOnlyAdminTokensIssue)
	}
	if who.Suspended || !route.Security.Permits(who.Role) {
		return revoker.Ended{}, nil, huma.Error403Forbidden("this admin token may revoke no other: use a token of the role owner or security")
	}
	done := map[string]revoker.Ended{}
	for round := 0; ; round++ {
		var batch []string
		for _, t := range a.validIssuedWith(r.Subject) {
			if _, isDone := done[t.ID]; !isDone && t.ID != who.TokenID {
				batch = append(batch, t.ID)
			}
		}
		issued = append(issued, batch...)
		if _, isDone := done[r.Subject]; !isDone && (r.Subject != who.TokenID || len(batch) == 0 || round == maxIssuedRounds-1) {
			batch = slices.Insert(batch, 0, r.Subject)
		}
		if len(batch) == 0 {
			return combineProgress(done[r.Subject], done), issued, nil
		}
		if round == maxIssuedRounds {
			return revoker.Ended{}, nil, huma.Error409Conflict("admin tokens are being issued as fast as they are revoked: repeat the request")
		}
		results, err := a.revokeTokens(ctx, r, batch)
		if err != nil {
			return revoker.Ended{}, nil, err
		}
		for i, id := range batch {
			done[id] = results[i]
		}
		a.catchUpAfter(ctx, results[0])
	}
}

const msgOnlyAdminTokensIssue = "withIssued (--with-issued) applies only to admin tokens: omit it"

// revokeTokens submits r for each token, even if some fail.
func (a *API) revokeTokens(ctx context.Context, r revoker.Request, ids []string) ([]revoker.Ended, error) {
	results := make([]revoker.Ended, len(ids))
	var work task.ErrGroup
	work.SetLimit(maxParallelRevocations)
	for i, id := range ids {
		request := r
		request.Subject = id
		work.Go(func() (err error) {
			results[i], err = a.Cluster.Revoke(ctx, request)
			return err
		})
	}
	return results, work.Wait()
}

// catchUpAfter lets this replica see the tokens that were issued just before a committed revocation. A failure does not undo that
// revocation, so it is only logged.
func (a *API) catchUpAfter(ctx context.Context, p revoker.Ended) {
	if p.State != revocation.StateCommitted {
		return
	}
	if err := a.Replica.CatchUp(ctx); err != nil {
		a.Log.WarnContext(ctx, "cannot check for admin tokens that were issued just before a revocation", "revocation", p.ID, "error", err)
	}
}

// combineProgress returns first, with only as much progress as all of the revocations have made. all includes first.
func combineProgress(first revoker.Ended, all map[string]revoker.Ended) revoker.Ended {
	first.Removed = map[string]revocation.Lingering{}
	for _, p := range all {
		maps.Copy(first.Removed, p.Removed)
		if p.State == revocation.StatePending {
			first.State = p.State
		}
		if p.StopServing.After(first.StopServing) {
			first.StopServing = p.StopServing
		}
		first.Index = max(first.Index, p.Index)
		first.Recorded = first.Recorded && p.Recorded
		first.Missing = slices.Concat(first.Missing, p.Missing)
		slices.Sort(first.Missing)
		first.Missing = slices.Compact(first.Missing)
	}
	first.Confirmed = slices.DeleteFunc(slices.Clone(first.Confirmed), func(node string) bool { return slices.Contains(first.Missing, node) })
	return first
}

// reportIssued adds to the answer for an admin token's revocation which of the tokens that derive from it were revoked, and which are left.
func (a *API) reportIssued(ctx context.Context, answer *wire.RevocationAnswer, id string, revoked []string) {
	answer.AdminToken = id
	answer.IssuedRevoked = revoked
	if len(revoked) > 0 {
		answer.Ended += fmt.Sprintf(" and %s issued with it (%s)", wire.Count(len(revoked), "admin token"), wire.ShortList(revoked))
	}
	var names []string
	remedy := ""
	for _, t := range a.validIssuedWith(id) {
		if slices.Contains(revoked, t.ID) {
			continue
		}
		details := strings.TrimSuffix(wire.RoleText(wire.Role(t.Role), t.Team)+", "+t.Name, ", ")
		if t.ID == route.Caller(ctx).TokenID {
			details += ", which you are using"
		} else {
			remedy = fmt.Sprintf("; if it has leaked, run `sallyport revoke token %s --with-issued`", id)
		}
		answer.IssuedValid = append(answer.IssuedValid, t.ID)
		names = append(names, fmt.Sprintf("%s (%s)", t.ID, details))
	}
	if len(names) > 0 {
		answer.Warning = fmt.Sprintf("admin tokens that were issued with %s stay valid: %s%s", id, wire.ShortList(names), remedy)
	}
}
