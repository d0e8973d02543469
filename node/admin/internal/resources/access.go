package resources

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// comparisonTimeout limits the search for everyone whose access changes.
const comparisonTimeout = 5 * time.Second

type grantInput struct {
	DryRun bool `query:"dryRun" doc:"Report the edits and who gains access, without changing anything."`
	Body   wire.GrantRequest
}

type withdrawalInput struct {
	DryRun bool `query:"dryRun" doc:"Report the edits and who loses access, without changing anything."`
	Body   wire.WithdrawalRequest
}

type switchInput struct {
	DryRun bool `query:"dryRun" doc:"Report the edit and whose access changes, without changing anything."`
	Body   wire.SwitchRequest
}

// accessChange is a request to give or remove access.
type accessChange struct {
	wire.AccessTerms
	upstream string
	isDryRun bool
	makePlan func(permissions.Inspector) (permissions.Plan, error)

	// These are from the last attempt. plan stays nil if an earlier request has committed the change.
	inspector permissions.Inspector
	plan      *permissions.Plan
}

func (a *API) serveGrantAccess(ctx context.Context, in *grantInput) (*wire.AccessAnswer, error) {
	g := in.Body.Grant
	v := a.Store.Read()
	find := lookup.FindParty
	if g.LiftException {
		find = lookup.FindRestrictedParty
	}
	who, err := find(ctx, v, g.Holder)
	var approvers permissions.Party
	if err == nil && g.ApproverGroup != "" {
		approvers, err = lookup.FindParty(ctx, v, wire.Holder{Group: g.ApproverGroup})
	}
	if _, exists := v.Upstream(g.Upstream); !exists {
		err = route.ErrNoResource(manifest.KindUpstream, g.Upstream)
	}
	// Clients take 404 to mean that the leader is too old to have this operation.
	if missing, ok := errors.AsType[huma.StatusError](err); ok && missing.GetStatus() == http.StatusNotFound {
		return nil, huma.Error422UnprocessableEntity(missing.Error())
	} else if err != nil {
		return nil, err
	}
	c := &accessChange{AccessTerms: in.Body.AccessTerms, upstream: g.Upstream, isDryRun: in.DryRun}
	c.Message = cmp.Or(c.Message, fmt.Sprintf("Give %s access to %s", who.Holder, g.Upstream))
	c.makePlan = func(inspector permissions.Inspector) (permissions.Plan, error) {
		plan, err := inspector.Give(g, who, approvers)
		if err == nil && !in.DryRun {
			err = plan.CheckExceptions()
		}
		return plan, withStatus(http.StatusUnprocessableEntity, err)
	}
	return a.answerAccessChange(ctx, c)
}

func (a *API) serveWithdrawAccess(ctx context.Context, in *withdrawalInput) (*wire.WithdrawalAnswer, error) {
	w := in.Body.Withdrawal
	c := &accessChange{AccessTerms: in.Body.AccessTerms, upstream: w.Upstream, isDryRun: in.DryRun}
	if w.Method != wire.MethodOnly {
		return a.takeBack(ctx, c, w)
	}
	find := lookup.FindRestrictedParty
	if w.Rule != "" || a.hasDeletedHolder(w) {
		find = lookup.PartyOf
	}
	who, err := find(ctx, a.Store.Read(), w.Holder)
	if err != nil {
		return nil, cmp.Or(explainLeftoverMember(ctx, a.Store.Read(), w.Agent), err)
	}
	c.Message = cmp.Or(c.Message, fmt.Sprintf("Remove the access of %s to %.200s", who.Holder, w.Target()))
	c.makePlan = func(inspector permissions.Inspector) (permissions.Plan, error) {
		plan, err := inspector.Remove(w, who)
		if errors.Is(err, permissions.ErrNoUpstream) {
			return plan, route.ErrNoResource(manifest.KindUpstream, w.Upstream)
		}
		return plan, withStatus(http.StatusConflict, err)
	}
	answer, err := a.answerAccessChange(ctx, c)
	if err != nil {
		return nil, err
	}
	return &wire.WithdrawalAnswer{AccessAnswer: *answer, Method: w.Method, Notes: answer.Notes}, nil
}

func (a *API) hasDeletedHolder(w wire.Withdrawal) bool {
	policies, v := a.Policies.Current()
	return permissions.Inspector{View: v, Policies: policies}.HasDeletedHolder(w)
}

func (a *API) serveSwitchTool(ctx context.Context, in *switchInput) (*wire.AccessAnswer, error) {
	s := in.Body.ToolSwitch
	c := &accessChange{AccessTerms: in.Body.AccessTerms, upstream: s.Upstream, isDryRun: in.DryRun}
	c.Message = cmp.Or(c.Message, fmt.Sprintf("Switch %s %.200s", s.State, s.Target()))
	c.makePlan = func(inspector permissions.Inspector) (permissions.Plan, error) {
		// A switch can outlast its upstream. The status is not 404, which clients take to mean that the leader lacks this operation.
		if _, exists := inspector.View.Upstream(s.Upstream); !exists && s.State == wire.SwitchOff {
			return permissions.Plan{}, huma.Error422UnprocessableEntity(route.ErrNoResource(manifest.KindUpstream, s.Upstream).Error())
		}
		plan, err := inspector.Switch(s)
		return plan, withStatus(http.StatusConflict, err)
	}
	return a.answerAccessChange(ctx, c)
}

// takeBack serves the methods of a withdrawal that may change the access of other callers too.
func (a *API) takeBack(ctx context.Context, c *accessChange, w wire.Withdrawal) (*wire.WithdrawalAnswer, error) {
	if route.Caller(ctx).Role == wire.RoleTeam {
		return nil, huma.Error403Forbidden("teams remove access with the method only: give that, or use a token of the role security")
	}
	if w.Group+w.Role+w.EveryoneAt+w.Policy+w.Rule != "" || w.Exception {
		return nil, huma.Error400BadRequest("group, role, everyoneAt, policy, rule and exception need the method only")
	}
	if !a.hasDeletedHolder(w) {
		if err := lookup.ResolveGrantee(a.Store.Read(), &w.Grantee); err != nil {
			return nil, err
		}
	}
	c.Message = cmp.Or(c.Message, fmt.Sprintf("Remove access to %.200s from %s", w.Target(), w.Grantee))
	c.makePlan = func(inspector permissions.Inspector) (permissions.Plan, error) {
		plan, err := inspector.Plan(w)
		return plan, withStatus(http.StatusConflict, err)
	}
	answer, err := a.runAccessChange(ctx, c)
	if err != nil {
		return nil, err
	}
	out := &wire.WithdrawalAnswer{AccessAnswer: *answer, Method: cmp.Or(w.Method, wire.MethodEdit)}
	if c.plan != nil {
		out.Method = c.plan.Method
	}
	if c.isDryRun {
		limited, cancel := context.WithTimeout(ctx, comparisonTimeout)
		defer cancel()
		out.Losses, out.Notes, err = c.inspector.Losses(limited, *c.plan)
	}
	return out, err
}

// withStatus turns a permissions.Refusal into a response.
func withStatus(status int, err error) error {
	if refusal, ok := errors.AsType[permissions.Refusal](err); ok {
		return huma.NewError(status, refusal.Error())
	}
	return err
}

// answerAccessChange runs a change, and says what it means for callers.
func (a *API) answerAccessChange(ctx context.Context, c *accessChange) (*wire.AccessAnswer, error) {
	answer, err := a.runAccessChange(ctx, c)
	if err != nil {
		return nil, err
	}
	if c.plan == nil {
		answer.Preview = &wire.AccessPreview{Summary: "The change is recorded as revision " + answer.Revision + "."}
		return answer, nil
	}
	limited, cancel := context.WithTimeout(ctx, comparisonTimeout)
	defer cancel()
	answer.Preview, err = c.inspector.Preview(limited, *c.plan, func(id string) string { return lookup.UserName(ctx, c.inspector.View, id) })
	return answer, err
}

func (a *API) runAccessChange(ctx context.Context, c *accessChange) (*wire.AccessAnswer, error) {
	if err := a.RequireOwn(ctx, manifest.KindUpstream, c.upstream); err != nil {
		return nil, err
	}
	out := &wire.AccessAnswer{Digest: c.Digest}
	version, _ := a.Policies.Current()
	list := func(v raftfsm.View) ([]*edit, error) {
		c.inspector = permissions.Inspector{View: v, Policies: version.At(v), Now: a.Clock(), Team: route.Caller(ctx).TeamIn(v)}
		plan, err := c.makePlan(c.inspector)
		if err != nil {
			return nil, err
		}
		request, digest, err := changeOf(v, plan)
		if err != nil {
			return nil, err
		}
		if c.Digest != "" && c.Digest != digest {
			return nil, huma.Error409Conflict("nothing was written, because the policies have changed since the preview: review it again")
		}
		c.plan = &plan
		out.Digest = digest
		request.Team = route.Caller(ctx).Team
		return a.editsOf(v, &request)
	}
	answer, err := a.answerChange(ctx, change{
		ChangeMode: wire.ChangeMode{DryRun: c.isDryRun}, ChangeTerms: wire.ChangeTerms{Message: c.Message}, list: list, isDerived: true,
	})
	if err != nil {
		return nil, err
	}
	out.ChangeAnswer = *answer
	return out, nil
}

// changeOf returns the change that carries out a plan, and a digest of its resources before and after.
func changeOf(v raftfsm.View, plan permissions.Plan) (change wire.ChangeRequest, digest string, err error) {
	hash := sha256.New()
	add := func(k manifest.Kind, name string, after []byte) {
		_, version := k.Info().Find(v, name)
		fmt.Fprintf(hash, "%s %d %s\n", name, version, after)
	}
	put := func(document manifest.Resource) {
		text, failed := json.Marshal(document)
		change.Documents = append(change.Documents, text)
		err = errors.Join(err, failed)
		add(document.Head().Kind, document.Head().Metadata.Name, text)
	}
	remove := func(k manifest.Kind, names []string) {
		for _, name := range names {
			change.Delete = append(change.Delete, wire.ResourceName{Kind: k, Name: name})
			add(k, name, nil)
		}
	}
	for _, document := range plan.Put {
		put(document)
	}
	for _, document := range plan.PutRoles {
		put(document)
	}
	remove(manifest.KindPolicy, plan.Delete)
	remove(manifest.KindRole, plan.DeleteRoles)
	return change, fmt.Sprintf("%x", hash.Sum(nil)), err
}
