package userpages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathApprovals lists a user's requests for approval. Each request has its page below it.
const PathApprovals = "/approvals"

// readingTime is how long a sign-in must still count as recent when a request is shown, so that the user can read it and then decide.
const readingTime = 5 * time.Minute

// Approvals reveals the arguments of calls that wait for approval, and records decisions on them.
type Approvals interface {
	Details(*raftfsm.Approval) (approval.Details, error)
	Decide(ctx context.Context, id, user string, approve bool, reason string) error
	Withdraw(ctx context.Context, id, user string) error
}

// approvalPages are the pages on which users approve or deny tool calls. They accept only a browser session, never a token.
type approvalPages struct {
	*Handler
	approvals Approvals
}

// AddApprovalPages adds the pages on which users approve or deny tool calls. Call it before serving requests.
func (c *Handler) AddApprovalPages(approvals Approvals) {
	p := approvalPages{c, approvals}
	c.routes.HandleFunc("GET "+PathApprovals, p.listRequests)
	c.routes.HandleFunc("GET "+PathApprovals+"/{id}", p.showRequest)
	c.addForm(PathApprovals+"/{id}", p.decide)
}

// requestRow is a request as both pages show it.
type requestRow struct {
	approval.Summary
	Path, UserName, Awaited string
	Since, Until            string
	// Result says what became of the call, if it has spent the approval.
	Result string
}

func newRequestRow(view raftfsm.View, a *raftfsm.Approval, now time.Time) requestRow {
	minutes := (time.UnixMilli(a.ExpireTime).Sub(now) + time.Minute - 1) / time.Minute
	summary := approval.Summarize(view, a, now)
	result := map[approval.Outcome]string{
		approval.Succeeded:   "The call was made, and the server has responded with a result.",
		approval.Failed:      "The call was made, and the server has responded with an error.",
		approval.AwaitsInput: "The call was begun, and the server has asked the agent for more input.",
		approval.NotSent:     "The call was not made, because it failed before the server took it. The agent has to ask again.",
		approval.Unknown:     "No result is known. The call may be running, or may have run.",
	}[summary.Outcome]
	return requestRow{
		Summary: summary, Result: result, Path: PathApprovals + "/" + a.ID, UserName: nameOfUser(view, a.User),
		Awaited: approval.DescribeAwaited(a, nameOfUser(view, a.User)), Since: formatTime(a.CreateTime),
		Until: fmt.Sprintf("in %d min, %s", minutes, formatTime(a.ExpireTime)),
	}
}

// nameOfUser returns the display name of the user with an id, or the id if that user is unknown.
func nameOfUser(view raftfsm.View, id string) string {
	if u, ok := view.User(id); ok {
		return displayName(u)
	}
	return id
}

// listRequests shows the open requests that the signed-in user may decide, and the other recent requests of that user's agents.
func (p approvalPages) listRequests(w http.ResponseWriter, r *http.Request) {
	v := p.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(PathApprovals), http.StatusSeeOther)
		return
	}
	view, now := p.store.Read(), p.now()
	var page struct{ ToDecide, Own []requestRow }
	newestFirst := func(a, b *raftfsm.Approval) int { return cmp.Compare(b.CreateIndex, a.CreateIndex) }
	for _, a := range slices.SortedFunc(view.LiveApprovals(), newestFirst) {
		if approval.MayDecide(view, a, v.user.ID, now) {
			page.ToDecide = append(page.ToDecide, newRequestRow(view, a, now))
		}
	}
	for _, a := range slices.SortedFunc(view.ApprovalsFor(v.user.ID), newestFirst) {
		if !approval.MayDecide(view, a, v.user.ID, now) {
			page.Own = append(page.Own, newRequestRow(view, a, now))
		}
	}
	p.show(w, r, http.StatusOK, "approvals", "Approvals", page)
}

// findRequest returns the request in the URL if the viewer may see it. Otherwise it responds without revealing whether it exists.
func (p approvalPages) findRequest(w http.ResponseWriter, r *http.Request, view raftfsm.View, v *viewer) (*raftfsm.Approval, bool) {
	a, ok := view.Approval(r.PathValue("id"))
	if ok && (a.User == v.user.ID || approval.IsApprover(view, a, v.user.ID, p.now())) {
		return a, true
	}
	// The viewer may just have been added to a group, which the gateway learns from the next sign-in. The parameter prevents a loop.
	signIn := PathLogin + "?return=" + escape(r.URL.Path+"?signed-in=1") + "&idp=" + escape(v.user.IdP)
	if r.Method == http.MethodGet && !r.URL.Query().Has("signed-in") {
		http.Redirect(w, r, signIn, http.StatusSeeOther)
		return nil, false
	}
	p.show(w, r, http.StatusNotFound, "message", "You cannot see this request", message{
		Text:  "You are not one of its approvers, or the request has expired and was deleted.",
		Again: signIn, Other: PathLogin + "?as=other&return=" + escape(r.URL.Path),
	})
	return nil, false
}

// signInPath returns the page that signs the browser in, at the viewer's identity provider if there is a viewer, and then returns here.
func signInPath(r *http.Request, v *viewer) string {
	path := PathLogin + "?return=" + escape(r.URL.Path)
	if v != nil {
		path += "&idp=" + escape(v.user.IdP)
	}
	return path
}

func (p approvalPages) showRequest(w http.ResponseWriter, r *http.Request) {
	v, view := p.viewerOf(r), p.store.Read()
	if v == nil {
		http.Redirect(w, r, signInPath(r, v), http.StatusSeeOther)
		return
	}
	a, ok := p.findRequest(w, r, view, v)
	if !ok {
		return
	}
	if approval.MayDecide(view, a, v.user.ID, p.now()) && !admins.IsRecentSession(view, v.session, p.now().Add(readingTime)) {
		http.Redirect(w, r, signInPath(r, v), http.StatusSeeOther)
		return
	}
	p.render(w, r, http.StatusOK, v, a, "")
}

func (p approvalPages) decide(w http.ResponseWriter, r *http.Request) {
	v, view := p.viewerOf(r), p.store.Read()
	isFormValid := v != nil && p.checkForm(w, r, v)
	do := r.PostForm.Get("do")
	if v == nil || (do != "withdraw" && !admins.IsRecentSession(view, v.session, p.now())) {
		p.show(w, r, http.StatusForbidden, "message", "Sign in again to decide", message{
			Text: "A decision needs a sign-in within the last 10 minutes. Nothing was approved or denied.", Again: signInPath(r, v),
		})
		return
	}
	if !isFormValid || !slices.Contains([]string{"approve", "deny", "withdraw"}, do) {
		p.fail(w, r, &Error{Kind: badForm, Err: errForm}, r.URL.Path)
		return
	}
	a, ok := p.findRequest(w, r, view, v)
	if !ok {
		return
	}
	var err error
	if do == "withdraw" {
		err = p.approvals.Withdraw(r.Context(), a.ID, v.user.ID)
	} else {
		err = p.approvals.Decide(r.Context(), a.ID, v.user.ID, do == "approve", r.PostForm.Get("reason"))
	}
	if current, ok := p.store.Read().Approval(a.ID); ok {
		a = current
	}
	switch {
	case err == nil:
		http.Redirect(w, r, r.URL.Path, http.StatusSeeOther)
	case errors.Is(err, approval.ErrLongReason):
		p.render(w, r, http.StatusUnprocessableEntity, v, a, "The reason is too long. Shorten it and deny again.")
	case errors.Is(err, approval.ErrNotOpen):
		p.render(w, r, http.StatusConflict, v, a, "Your decision was not recorded, because the request is no longer open.")
	case errors.Is(err, approval.ErrNotApprover):
		p.render(w, r, http.StatusForbidden, v, a, "Your decision was not recorded, because the request does not wait for you.")
	case errors.Is(err, approval.ErrNotAudited):
		p.render(w, r, http.StatusServiceUnavailable, v, a, "Your decision does not count, because it could not be audited. Try again later.")
	default:
		p.fail(w, r, err, r.URL.Path)
	}
}

// requestPage is the template data of approval.html.
type requestPage struct {
	requestRow
	ToolDescription string
	IsToolOff       bool
	Rules           []askingRule
	// After describes the earlier call because of which a policy has asked, or is empty.
	After     string
	Arguments []argument
	// Members are the members of the call's params that MCP does not define.
	Members []argument
	// HasHidden is true if an argument has a character that the page spells out.
	HasHidden              bool
	MayDecide, MayWithdraw bool
	FormToken              string
	Problem, Reason        string
}

// askingRule is a policy or check that asked for approval.
type askingRule struct{ Name, Description string }

// askingRules describes each policy and check once, with the reason that a check has given.
func askingRules(view raftfsm.View, askedBy []string) (rules []askingRule) {
	for _, text := range askedBy {
		rule := askingRule{Name: text}
		if name, isCheck := strings.CutPrefix(text, "check "); isCheck {
			name, _, _ = strings.Cut(name, ": ")
			if check, ok := view.Check(name); ok {
				rule.Description = check.Description
			}
		} else {
			rule.Name, _, _ = strings.Cut(text, "#") // the number of a statement within its policy
			if policy, ok := view.Policy(rule.Name); ok {
				rule.Description = policy.Description
			}
		}
		if !slices.Contains(rules, rule) {
			rules = append(rules, rule)
		}
	}
	return rules
}

// render shows a request with all its arguments. If they cannot be read, it shows an error page, so that nothing is approved unseen.
func (p approvalPages) render(w http.ResponseWriter, r *http.Request, status int, v *viewer, a *raftfsm.Approval, problem string) {
	view, now := p.store.Read(), p.now()
	page := requestPage{requestRow: newRequestRow(view, a, now), Problem: problem, Reason: r.PostForm.Get("reason")}
	details, err := p.approvals.Details(a)
	if err == nil {
		page.Arguments, err = listArguments(details.Arguments)
	}
	if err == nil && details.Members != nil {
		page.Members, err = listArguments(details.Members)
	}
	if err != nil {
		p.fail(w, r, fmt.Errorf("show the arguments of approval %s: %w", a.ID, err), r.URL.Path)
		return
	}
	page.HasHidden = slices.ContainsFunc(slices.Concat(page.Arguments, page.Members), argument.hasHidden)
	if tool, ok := view.Tool(a.Upstream, a.Tool); ok {
		page.ToolDescription = tool.Description
	}
	page.IsToolOff = page.Status.IsOpen() && approval.IsToolOff(view, a, now)
	if earlier := details.After; earlier != nil {
		page.After = fmt.Sprintf("%s, at %s. The rule applies until %s", earlier.Describe(), formatTime(earlier.Time.UnixMilli()),
			formatTime(earlier.Until.UnixMilli()))
	}
	page.Rules = askingRules(view, details.AskedBy)
	for i, d := range page.Decisions {
		page.Decisions[i].User = nameOfUser(view, d.User)
	}
	title := map[approval.Status]string{
		approval.Pending: "This call waits for approval", approval.Approved: "This call is approved", approval.Denied: "This call is denied",
		approval.Used: "This approval has been used", approval.Expired: "This request has expired", approval.Void: "This request is void",
		approval.Withdrawn: "This request was withdrawn",
	}[page.Status]
	page.MayDecide = approval.MayDecide(view, a, v.user.ID, now)
	if page.MayDecide {
		title = "Approve this call?"
	}
	page.MayWithdraw, page.FormToken = a.User == v.user.ID && page.Status.IsOpen() && !page.MayDecide, v.FormToken
	p.show(w, r, status, "approval", title, page)
}
