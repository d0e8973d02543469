package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// IssueToken issues a gateway token.
func (c *Client) IssueToken(ctx context.Context, r wire.TokenRequest) (wire.IssuedToken, error) {
	return post[wire.IssuedToken](ctx, c, "/v1/tokens", r)
}

// RotateToken replaces the gateway token with this id, name or hash. The old token expires after overlap.
func (c *Client) RotateToken(ctx context.Context, reference string, overlap time.Duration) (wire.RotatedToken, error) {
	lasts := manifest.Duration(overlap)
	return post[wire.RotatedToken](ctx, c, "/v1/tokens/"+url.PathEscape(reference)+"/rotate", wire.RotationRequest{Overlap: &lasts})
}

// TokenQuery filters gateway tokens. An empty field matches all.
type TokenQuery struct{ Agent, User string }

// Tokens lists gateway tokens.
func (c *Client) Tokens(ctx context.Context, q TokenQuery) ([]*wire.Token, error) {
	return listAllPages[wire.Token](ctx, c, "/v1/tokens", queryOf(map[string]string{"agent": q.Agent, "user": q.User}))
}

// Users lists users.
func (c *Client) Users(ctx context.Context) ([]*wire.User, error) {
	return listAllPages[wire.User](ctx, c, "/v1/users", nil)
}

// User returns the user with an id (IDP#SUB), email address or login.
func (c *Client) User(ctx context.Context, id string) (wire.User, error) {
	return get[wire.User](ctx, c, "/v1/users/"+url.PathEscape(id), nil)
}

// UserProblems finds out why a user's calls are refused or fail.
func (c *Client) UserProblems(ctx context.Context, id string) (wire.UserProblems, error) {
	return get[wire.UserProblems](ctx, c, "/v1/users/"+url.PathEscape(id)+"/problems", nil)
}

// IssueAdminToken issues an admin token.
func (c *Client) IssueAdminToken(ctx context.Context, r wire.AdminTokenRequest) (wire.IssuedAdminToken, error) {
	return post[wire.IssuedAdminToken](ctx, c, "/v1/admin-tokens", r)
}

// AdminTokens lists admin tokens.
func (c *Client) AdminTokens(ctx context.Context) ([]*wire.AdminToken, error) {
	return list[wire.AdminToken](ctx, c, "/v1/admin-tokens", nil)
}

// Revoke revokes a token, an agent, a credential, a user or the use of upstreams.
func (c *Client) Revoke(ctx context.Context, r wire.RevocationRequest) (wire.RevocationAnswer, error) {
	answer, err := post[wire.RevocationAnswer](ctx, c, "/v1/revocations", r)
	if r.Kind == "agent" && suspendsOnlyUsers(err) {
		err = &wire.Error{Status: http.StatusNotImplemented, Detail: "nothing was changed, because this node or its voter runs 0.8.0 or older, " +
			"and cannot suspend agents: finish the upgrade. Until then, `sallyport revoke agent " + r.ID + "` stops its calls, " +
			"but ends its tokens for good"}
	}
	return answer, err
}

// suspendsOnlyUsers recognizes the refusal of releases up to 0.8.0. Their advice, to omit suspend, would end the agent's tokens for good.
func suspendsOnlyUsers(err error) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && strings.HasPrefix(refused.Detail, "suspend applies only to users:")
}

// RevocationProgress reports which nodes have confirmed a revocation. id and origin come from the result of Revoke.
func (c *Client) RevocationProgress(ctx context.Context, id, origin string) (wire.RevocationAnswer, error) {
	path := wire.PathRevocations + "/" + url.PathEscape(id) + "/progress"
	return get[wire.RevocationAnswer](ctx, c, path, url.Values{"origin": {origin}})
}

// Admit lifts the block on an agent, a user, an upstream or all upstreams.
func (c *Client) Admit(ctx context.Context, r wire.AdmissionRequest) (wire.Admission, error) {
	return post[wire.Admission](ctx, c, "/v1/admissions", r)
}

// CredentialQuery filters credentials. An empty field matches all.
type CredentialQuery struct{ Upstream, User string }

// Credentials lists credentials.
func (c *Client) Credentials(ctx context.Context, q CredentialQuery) ([]*wire.Credential, error) {
	return listAllPages[wire.Credential](ctx, c, "/v1/credentials", queryOf(map[string]string{"upstream": q.Upstream, "user": q.User}))
}

// Tools lists the tools that the gateway has seen at an upstream, or at all upstreams if upstream is empty.
func (c *Client) Tools(ctx context.Context, upstream string) ([]*wire.Tool, error) {
	return c.FindTools(ctx, ToolQuery{Upstream: upstream})
}

// FindTools lists the tools that the gateway has seen, and that match q.
func (c *Client) FindTools(ctx context.Context, q ToolQuery) ([]*wire.Tool, error) {
	return list[wire.Tool](ctx, c, "/v1/tools", queryOf(q.parameters()))
}

// LacksOwnAccount reports whether FetchTools has failed because the upstream needs a person's account, and the caller has none.
func LacksOwnAccount(err error) bool { return hasStatus(err, http.StatusConflict) }

// FetchTools makes the node fetch an upstream's current tool list.
func (c *Client) FetchTools(ctx context.Context, upstream string) ([]*wire.Tool, error) {
	told, err := post[wire.List[wire.Tool]](ctx, c, "/v1/upstreams/"+url.PathEscape(upstream)+"/tools", nil)
	return told.Items, err
}

// ApproveTools approves the current definitions of tools.
func (c *Client) ApproveTools(ctx context.Context, which wire.ApproveTools) ([]*wire.Tool, error) {
	approved, err := post[wire.List[wire.Tool]](ctx, c, "/v1/tools/approve", which)
	return approved.Items, err
}

// PolicySchema returns the Cedar schema of policies.
func (c *Client) PolicySchema(ctx context.Context) (string, error) {
	answer, err := get[wire.PolicySchema](ctx, c, "/v1/policy/schema", nil)
	return answer.Cedar, err
}

// RefreshCredential refreshes a credential now. The node waits a limited time for the outcome.
func (c *Client) RefreshCredential(ctx context.Context, id string) (wire.RefreshAnswer, error) {
	answer, err := fetch[wire.RefreshAnswer](ctx, c, request{
		method: http.MethodPost, path: "/v1/credentials/" + url.PathEscape(id) + "/refresh",
	})
	if err == nil && answer.Credential == nil {
		err = errors.New("read the node's response: it contains no credential")
	}
	return answer, err
}

// SetPersonalKeys stores a user's keys as the credential with this id.
func (c *Client) SetPersonalKeys(ctx context.Context, id string, keys wire.PersonalKeys) (wire.Credential, error) {
	return post[wire.Credential](ctx, c, "/v1/credentials/"+url.PathEscape(id)+"/keys", keys)
}

// Status returns the node's state and health.
func (c *Client) Status(ctx context.Context) (wire.Status, error) {
	return get[wire.Status](ctx, c, "/v1/status", nil)
}

// Nodes lists the nodes that clients can use.
func (c *Client) Nodes(ctx context.Context) (wire.NodeList, error) {
	return get[wire.NodeList](ctx, c, wire.PathNodes, nil)
}

// Members lists the cluster's nodes and their health.
func (c *Client) Members(ctx context.Context) ([]*wire.Member, error) {
	return list[wire.Member](ctx, c, "/v1/members", nil)
}

// RemovalOptions are the flags of `sallyport node remove`.
type RemovalOptions struct{ Force, Compromised, SwitchedOff bool }

// RemoveMember removes a node permanently.
func (c *Client) RemoveMember(ctx context.Context, id string, options RemovalOptions) (wire.Removal, error) {
	query := url.Values{}
	if options.Force {
		query.Set("force", "true")
	}
	if options.Compromised {
		query.Set("compromised", "true")
	}
	if options.SwitchedOff {
		query.Set("switchedOff", "true")
	}
	return fetch[wire.Removal](ctx, c, request{method: http.MethodDelete, path: "/v1/members/" + url.PathEscape(id), query: query})
}

// PromoteMember turns a non-voting node (an edge) into a voting member of the cluster.
func (c *Client) PromoteMember(ctx context.Context, id string) error {
	return c.sendNoContent(ctx, request{method: http.MethodPost, path: "/v1/members/" + url.PathEscape(id) + "/promote"})
}

// Transfer transfers leadership to the voter "to", or to any voter if "to" is empty.
func (c *Client) Transfer(ctx context.Context, to string) error {
	return c.postNoContent(ctx, "/v1/transfer", map[string]string{"to": to})
}

// Leave makes the client's node leave its cluster and stop. auditLoss says which audit records exist only on the node's disk, if any.
func (c *Client) Leave(ctx context.Context) (auditLoss string, _ error) {
	resp, err := c.send(ctx, request{method: http.MethodPost, path: wire.PathLeave})
	if err != nil {
		return "", err
	}
	return resp.Header.Get("Sallyport-Audit-Loss"), resp.Body.Close()
}

// CreateJoinToken creates a token with which nodes can join.
func (c *Client) CreateJoinToken(ctx context.Context, r wire.JoinTokenRequest) (wire.IssuedJoinToken, error) {
	return post[wire.IssuedJoinToken](ctx, c, "/v1/join-tokens", r)
}

// JoinTokens lists join tokens.
func (c *Client) JoinTokens(ctx context.Context) ([]*wire.JoinToken, error) {
	return list[wire.JoinToken](ctx, c, "/v1/join-tokens", nil)
}

// DeleteJoinToken invalidates a join token.
func (c *Client) DeleteJoinToken(ctx context.Context, id string) error {
	return c.sendNoContent(ctx, request{method: http.MethodDelete, path: "/v1/join-tokens/" + url.PathEscape(id)})
}

// Keyrings returns the state of the keyrings.
func (c *Client) Keyrings(ctx context.Context) ([]*wire.Keyring, error) {
	return list[wire.Keyring](ctx, c, "/v1/keys", nil)
}

// KeyStatus returns the state of the keyrings and of the CA rotation.
func (c *Client) KeyStatus(ctx context.Context) (wire.ListKeyring, error) {
	return get[wire.ListKeyring](ctx, c, "/v1/keys", nil)
}

// RotateKeys starts a key rotation for the named keyrings, or for all if names is empty.
func (c *Client) RotateKeys(ctx context.Context, names []string) error {
	return c.postNoContent(ctx, "/v1/keys/rotate", map[string][]string{"keyrings": append([]string{}, names...)})
}

// RotateCA takes the next step of replacing the cluster's certificate authority.
func (c *Client) RotateCA(ctx context.Context, force bool) (wire.CARotation, error) {
	query := url.Values{}
	if force {
		query.Set("force", "true")
	}
	return fetch[wire.CARotation](ctx, c, request{method: http.MethodPost, path: "/v1/keys/rotate-ca", query: query})
}

// sendNoContent sends a request whose response has no body.
func (c *Client) sendNoContent(ctx context.Context, q request) error {
	resp, err := c.send(ctx, q)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// CheckPolicy evaluates a hypothetical call against the policies and explains the decision.
func (c *Client) CheckPolicy(ctx context.Context, r wire.PolicyRequest) (wire.PolicyDecision, error) {
	return post[wire.PolicyDecision](ctx, c, "/v1/policy/check", r)
}

// AuditQuery filters audit records. An empty field matches all.
type AuditQuery struct {
	Node, Agent, User, Upstream, Item, Kind, Decision, ID, Trace string
	Token                                                        string // a token's id, name or hash (see wire.HashPrefix)
	Before                                                       string // the pagination cursor: the Older field of the previous page
	Approval                                                     string
	Only                                                         string // calls, failures or activity
	Merge                                                        bool   // one record for each request, with its outcome
	Since, Until                                                 time.Time
	SlowerThan                                                   time.Duration
	Limit                                                        int // the maximum number of records; 0 for the node's default
}

func (q AuditQuery) values() url.Values {
	values := queryOf(map[string]string{
		"agent": q.Agent, "upstream": q.Upstream, "item": q.Item, "kind": q.Kind, "decision": q.Decision, "id": q.ID,
		"node": q.Node, "user": q.User, "trace": q.Trace, "token": q.Token, "before": q.Before, "approval": q.Approval, "only": q.Only,
	})
	if q.SlowerThan != 0 {
		values.Set("slowerThan", q.SlowerThan.String())
	}
	if q.Merge {
		values.Set("merge", "true")
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			values.Set(name, t.Format(time.RFC3339Nano))
		}
	}
	if q.Limit != 0 {
		values.Set("limit", strconv.Itoa(q.Limit))
	}
	return values
}

// SearchAudit finds audit records, oldest first.
func (c *Client) SearchAudit(ctx context.Context, q AuditQuery) (wire.AuditList, error) {
	return get[wire.AuditList](ctx, c, wire.PathAudit, q.values())
}

// AuditHeads lists the cluster's checkpoints of each node's audit log.
func (c *Client) AuditHeads(ctx context.Context) ([]*wire.AuditHead, error) {
	list, err := get[wire.List[wire.AuditHead]](ctx, c, "/v1/audit/heads", nil)
	return list.Items, err
}

// maxRecord is the maximum size of one record in a streamed audit log.
const maxRecord = 1 << 20

// FollowAudit yields new audit records until ctx ends or yield returns false. It calls started once the stream is established.
func (c *Client) FollowAudit(ctx context.Context, q AuditQuery, started func(), yield func(wire.AuditRecord) bool) error {
	query := q.values()
	query.Set("follow", "true")
	resp, err := c.send(ctx, request{method: http.MethodGet, path: "/v1/audit", query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	started()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, maxRecord)
	for lines.Scan() {
		var r wire.AuditRecord
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return fmt.Errorf("read an audit record: %w", err)
		}
		if !yield(r) {
			return nil
		}
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case lines.Err() != nil:
		return fmt.Errorf("follow the audit log: %w", lines.Err())
	}
	return errors.New("follow the audit log: the node ended the stream: it is stopping or stale, or the admin token is no longer valid")
}

// queryOf builds a URL query from the non-empty fields.
func queryOf(fields map[string]string) url.Values {
	values := url.Values{}
	for name, value := range fields {
		if value != "" {
			values.Set(name, value)
		}
	}
	return values
}

func list[T any](ctx context.Context, c *Client, path string, query url.Values) ([]*T, error) {
	answer, err := get[wire.List[T]](ctx, c, path, query)
	return answer.Items, err
}

// listAllPages fetches all pages of a list.
func listAllPages[T any](ctx context.Context, c *Client, path string, query url.Values) (all []*T, err error) {
	paged := url.Values{"limit": {"5000"}}
	maps.Copy(paged, query)
	for {
		answer, err := get[wire.List[T]](ctx, c, path, paged)
		all = append(all, answer.Items...)
		if err != nil || answer.Next == "" {
			return all, err
		}
		paged.Set("after", answer.Next)
	}
}
