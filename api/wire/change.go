package wire

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// PathChanges is the path of the operation that changes many resources atomically.
const PathChanges = "/v1/changes"

// HeaderByHand, with the value true, says that a person makes a write in the console or by a command, and not from files. It is a header
// because older nodes refuse fields and query parameters that they do not know.
const HeaderByHand = "Sallyport-By-Hand"

// MaxChangeBytes is the maximum size of a ChangeRequest, after decompression.
const MaxChangeBytes = 32 << 20

// ResourceName identifies a resource.
type ResourceName struct {
	Kind manifest.Kind `json:"kind" enum:"KIND"`
	Name string        `json:"name" maxLength:"63"`
}

// String returns the name as the command line shows it, such as policy/finance.
func (n ResourceName) String() string { return strings.ToLower(string(n.Kind)) + "/" + n.Name }

// ChangeRequest is a change of the configuration that takes effect as a whole or not at all.
type ChangeRequest struct {
	Documents []json.RawMessage `json:"documents,omitempty" maxItems:"100000" nullable:"false" doc:"Resources to create or replace."`
	Delete    []ResourceName    `json:"delete,omitempty" maxItems:"100000" nullable:"false" doc:"Resources to delete, if they exist."`
	Prune     bool              `json:"prune,omitempty" doc:"Also delete the other resources of the kinds in documents."`
	Team      string            `json:"team,omitempty" maxLength:"63" doc:"Refuse names outside this team, and prune its names in all kinds."`
	Yes       bool              `json:"yes,omitempty" doc:"Let prune destroy tokens, accounts and secrets. It is needed once a Team exists."`
	ChangeTerms
}

// ChangeTerms holds the options that a change and a rollback share.
type ChangeTerms struct {
	Message string `json:"message,omitempty" maxLength:"1024" doc:"The reason for the change, for the history and the audit log."`
	Strict  bool   `json:"strict,omitempty" doc:"Refuse the change if it causes any warning. A dry run returns the warnings instead."`
	// KeepAccounts names upstreams with a new url or caCert, and identity providers with a new issuer. The caller must be an owner, and
	// vouches that each is the same server as before.
	KeepAccounts []ResourceName `json:"keepAccounts,omitempty" maxItems:"1000" nullable:"false" doc:"Resources that have moved."`
}

// ChangeAnswer is the result of a change, or its predicted result in a dry run.
type ChangeAnswer struct {
	// Revision is the id of the new revision. It is empty in a dry run, and if nothing has changed.
	Revision string `json:"revision,omitempty"`
	// Items has one result for each document, in the order of the request, followed by one for each deletion.
	Items []ChangedResource `json:"items" nullable:"false"`
	// Warnings are about resources that are not part of the change, such as a redaction that a deletion leaves without an upstream.
	Warnings []string `json:"warnings,omitempty" nullable:"false"`
	// Notes repeats the Warnings that a strict change may have: those that only inform, and those about the resources of another team.
	Notes []string `json:"notes,omitempty" nullable:"false"`
	// Calls lists the last day's audited calls that would be decided differently, and Unexamined says what that list does not cover. Both are
	// set only for preview=true.
	Calls      []CallChange `json:"calls,omitempty" nullable:"false"`
	Unexamined []string     `json:"unexamined,omitempty" nullable:"false"`
	// NotAtomic is never set: every change is atomic.
	NotAtomic bool `json:"notAtomic,omitempty"`
}

// AllWarnings returns every warning about the change that is not a note, each with the name of its resource.
func (c *ChangeAnswer) AllWarnings() []string { return c.warnings(false) }

// WarningsAndNotes returns AllWarnings, followed by the notes in the same form.
func (c *ChangeAnswer) WarningsAndNotes() []string {
	return append(c.warnings(false), c.warnings(true)...)
}

func (c *ChangeAnswer) warnings(areNotes bool) (all []string) {
	for _, item := range c.Items {
		for _, warning := range item.Warnings {
			if slices.Contains(item.Notes, warning) == areNotes {
				all = append(all, item.String()+": "+warning)
			}
		}
	}
	for _, warning := range c.Warnings {
		if slices.Contains(c.Notes, warning) == areNotes {
			all = append(all, warning)
		}
	}
	return all
}

// ChangedResource is what a change does to one resource.
type ChangedResource struct {
	ResourceName
	Outcome       Outcome `json:"outcome" enum:"created,changed,unchanged,deleted"`
	SecretChanged bool    `json:"secretChanged,omitempty"`
	// Before and After hold the resource without secrets, timestamps and status. They are set in dry runs and in the history.
	Before json.RawMessage `json:"before,omitempty"`
	After  json.RawMessage `json:"after,omitempty"`
	// Destroys has one text for each of the Losses, such as tokens and connected accounts. Nodes up to 0.4.0 send only Destroys.
	Destroys []string `json:"destroys,omitempty" nullable:"false" doc:"The losses as texts."`
	Losses   Losses   `json:"losses,omitempty" nullable:"false" doc:"What the change destroys or sets aside."`
	// Accounts is not set in the history.
	Accounts AccountChanges `json:"accounts,omitzero" required:"false"`
	// NotRestored lists what a rollback cannot bring back.
	NotRestored []string `json:"notRestored,omitempty" nullable:"false"`
	// Skipped is set if a rollback leaves the whole resource as it is. NotRestored says why.
	Skipped bool `json:"skipped,omitempty"`
	// AskedSecrets lists the secrets that a rollback can bring back only if its request has them.
	AskedSecrets []AskedSecret `json:"askedSecrets,omitempty" nullable:"false"`
	// RollbackObstacle says why no rollback can undo this deletion. It is not set in the history.
	RollbackObstacle string   `json:"rollbackObstacle,omitempty"`
	Warnings         []string `json:"warnings,omitempty" nullable:"false"`
	// Notes repeats the warnings that only inform, for example that a check was not possible. A strict change may have them.
	Notes []string `json:"notes,omitempty" nullable:"false"`
	// Overrides has the limits on a policy's arguments that wider permits defeat. Notes describes them too.
	Overrides []Override `json:"overrides,omitempty" nullable:"false"`
	// Spared is set if a prune keeps the resource although the documents lack it. A note says why.
	Spared bool `json:"spared,omitempty"`
	// Forbidden is set in a dry run if the caller's role may not change the resource.
	Forbidden string `json:"forbidden,omitempty"`
}

// ChangeMode holds the query parameters of a change and of a rollback.
type ChangeMode struct {
	DryRun  bool `query:"dryRun" doc:"Report the result without changing anything."`
	Preview bool `query:"preview" doc:"With dryRun: list audited calls that would be decided differently."`
}

// MessageStrict is the error for a strict change that causes warnings.
const MessageStrict = "nothing was changed, because --strict allows no warnings"

// PathApply is the path of the operation that applies many documents in one request.
const PathApply = "/v1/apply"

// ApplyRequest is a list of documents of any kinds.
type ApplyRequest struct {
	Documents []json.RawMessage `json:"documents" maxItems:"5000" nullable:"false" doc:"Applied in order, each run of one kind concurrently."`
}

// ApplyAnswer holds one result per document, in the order of the request.
type ApplyAnswer struct {
	Items []AppliedDocument `json:"items" nullable:"false"`
	// Warnings are as in ChangeAnswer, for all the applied documents together.
	Warnings []string `json:"warnings,omitempty" nullable:"false"`
	// Calls lists the last day's audited calls that the new policies would decide differently. It is set only for preview=true. If the search
	// timed out, calls before the time in Unseen were not examined.
	Calls  []CallChange `json:"calls,omitempty" nullable:"false"`
	Unseen time.Time    `json:"unseen,omitzero"`
	// Unexamined says what Calls does not cover.
	Unexamined []string `json:"unexamined,omitempty" nullable:"false"`
}

// AppliedDocument is the result of applying one document, or the predicted result in a dry run.
type AppliedDocument struct {
	Outcome       Outcome  `json:"outcome,omitempty" enum:"created,changed,unchanged"`
	SecretChanged bool     `json:"secretChanged,omitempty"`
	Warnings      []string `json:"warnings,omitempty" nullable:"false"`
	Notes         []string `json:"notes,omitempty" nullable:"false" doc:"Repeats the warnings that only inform."`
	Losses        Losses   `json:"losses,omitempty" nullable:"false" doc:"What the write destroys or sets aside."`
	// Before and After hold the old and new resource if a dry run would change it.
	Before json.RawMessage `json:"before,omitempty"`
	After  json.RawMessage `json:"after,omitempty"`
	// Forbidden is set in a dry run if the caller's role may not apply the document.
	Forbidden string `json:"forbidden,omitempty"`
	// Error is set if the document was not applied.
	Error *huma.ErrorModel `json:"error,omitempty"`
}

// AccountChanges counts what a change does to users' accounts, apart from those that it destroys at once.
type AccountChanges struct {
	SetAside    int `json:"setAside,omitempty" doc:"Accounts that become unusable. Undoing the change within seven days brings them back."`
	Restored    int `json:"restored,omitempty" doc:"Accounts that were set aside and work again."`
	AfterSignIn int `json:"afterSignIn,omitempty" doc:"Accounts that were set aside, and work again after their user's next sign-in."`
	Kept        int `json:"kept,omitempty" doc:"Accounts that stay in use because of keepAccounts."`
}

// MessageDestroys begins the error for a prune that needs ChangeRequest.Yes.
const MessageDestroys = "nothing was changed, because the prune would destroy"

// PathRevisions is the path of the history of the configuration.
const PathRevisions = "/v1/revisions"

// Revision is one change of the configuration.
type Revision struct {
	ID   string    `json:"id"`
	Time time.Time `json:"time"`
	// Author is the user, the name of the admin token, or the local administrator. Token is the id of the admin token.
	Author  string `json:"author,omitempty"`
	Token   string `json:"token,omitempty"`
	Message string `json:"message,omitempty"`
	// ByServiceToken is set if Token was a workload's, or is still stored and belongs to no user, as a pipeline's token does.
	ByServiceToken bool `json:"byServiceToken,omitempty"`
	// ByHand is set if the change was made in the console or by a command, and not from files.
	ByHand bool `json:"byHand,omitempty"`
	// Undoes is the id of the revision that this one rolls back.
	Undoes string `json:"undoes,omitempty"`
	// Changes is empty if the revision marks the restore of a backup.
	Changes []ChangedResource `json:"changes" nullable:"false"`
	Index   uint64            `json:"index,omitempty" doc:"The Raft index of the change. It became the ETag of each changed resource."`
}

// IsAfter reports whether the revision is later than the version of a resource that has the ETag. Every revision is later than "".
func (r *Revision) IsAfter(etag string) bool {
	index, _ := strconv.ParseUint(strings.Trim(etag, `"`), 10, 64)
	return r.Index > index
}
