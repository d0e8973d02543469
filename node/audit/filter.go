package audit

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// Filter selects records. An empty field matches every record.
type Filter struct {
	Node     string    `json:"Node"`
	Agent    string    `json:"Agent"`
	User     string    `json:"User"`
	Upstream string    `json:"Upstream"`
	Item     string    `json:"Item"`
	Kind     string    `json:"Kind"`
	Decision string    `json:"Decision"`
	ID       string    `json:"ID"`
	Trace    string    `json:"Trace"`
	Since    time.Time `json:"Since"`
	Until    time.Time `json:"Until"`
	// Pattern selects records by UPSTREAM/ITEM, where * matches any string.
	Pattern string `json:"Pattern,omitempty"`
	// Approval selects the records of one approval. Only is OnlyCalls, OnlyFailures, OnlyFailedHandshakes or OnlyActivity.
	Approval string `json:"Approval,omitempty"`
	Only     string `json:"Only,omitempty"`
	// Merge copies each outcome into its use record, and omits the outcome record unless Kind or Only asks for it. It requires Limit. Older
	// nodes ignore it.
	Merge bool `json:"Merge,omitempty"`
	// SlowerThan selects the outcomes and refusals of calls that took longer. Older nodes ignore it.
	SlowerThan time.Duration `json:"SlowerThan,omitempty"`
	// Tokens selects calls made with any of these token ids, and changes to those tokens.
	Tokens []string `json:"Tokens"`
	// Before selects the records before a cursor. It requires Limit.
	Before Cursor `json:"Before"`
	// Limit is the maximum number of records. The newest are returned. Zero means no limit.
	Limit int `json:"Limit"`
	// ContentLimit shortens the result to the newest records whose arguments and results reach this many bytes. Use IsFull to learn whether
	// it did. It requires Limit. Older nodes ignore it.
	ContentLimit int `json:"ContentLimit,omitempty"`

	ids map[string]bool // if not nil, selects the records with these ids
}

// MissingError reports an incomplete search. It maps each node whose records are missing to the reason.
type MissingError map[string]error

func (m MissingError) Error() string {
	var list []string
	for _, node := range slices.Sorted(maps.Keys(m)) {
		list = append(list, node+": "+m[node].Error())
	}
	return "the records of some nodes are missing: " + strings.Join(list, "; ")
}

// LostEndError is a reason in a MissingError: a removed node's copy lacks at most its last records. Asking again cannot bring them.
type LostEndError struct{ Err error }

func (e LostEndError) Error() string { return e.Err.Error() }

// IsLostEnd reports whether err is a LostEndError.
func IsLostEnd(err error) bool {
	_, ok := errors.AsType[LostEndError](err)
	return ok
}

// Match reports whether the filter selects r.
func (f Filter) Match(r Record) bool {
	for _, c := range [][2]string{
		{f.Node, r.Node},
		{f.Agent, r.Agent},
		{f.User, r.User},
		{f.Trace, r.Trace},
		{f.Upstream, r.Upstream},
		{f.Item, r.Item},
		{f.Kind, string(r.Kind)},
		{f.Decision, r.Decision},
		{f.ID, r.ID},
		{f.Approval, r.Approval},
	} {
		if c[0] != "" && c[0] != c[1] {
			return false
		}
	}
	if !f.matchesCalls(r) {
		return false
	}
	if f.Pattern != "" && (r.Item == "" || !toolname.Selects(f.Pattern, r.Upstream, r.Item)) {
		return false
	}
	if len(f.Tokens) > 0 && !slices.Contains(f.Tokens, r.Token) && !slices.Contains(f.Tokens, strings.TrimPrefix(r.Subject, "token/")) {
		return false
	}
	if !f.Before.Time.IsZero() && f.Before.precedes(r) {
		return false
	}
	if !f.Since.IsZero() && r.Time.Before(f.Since) {
		return false
	}
	return f.Until.IsZero() || r.Time.Before(f.Until)
}
