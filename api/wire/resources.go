package wire

// Outcome is the effect of a write, or its predicted effect in a dry run.
type Outcome string

// The outcomes of a write.
const (
	Created   Outcome = "created"
	Changed   Outcome = "changed"
	Unchanged Outcome = "unchanged"
	Deleted   Outcome = "deleted"
)

// Applied is the response to a PUT: the resulting resource, or the predicted one in a dry run.
type Applied[D any] struct {
	Outcome Outcome `json:"outcome" enum:"created,changed,unchanged"`
	// SecretChanged reports that a secret changed, which Resource cannot show.
	SecretChanged bool `json:"secretChanged,omitempty"`
	// Warnings describe settings that could not be checked, or that are probably mistakes. Those that the write causes in other
	// resources come last, and begin with the name of their resource.
	Warnings []string `json:"warnings,omitempty"`
	// Notes repeats the Warnings that only inform.
	Notes []string `json:"notes,omitempty" nullable:"false"`
	// Calls, in a dry run of a policy, lists the last day's audited calls that it would decide differently.
	Calls []CallChange `json:"calls,omitempty"`
	// Overrides, Destroys and Losses are as in ChangedResource.
	Overrides []Override `json:"overrides,omitempty" nullable:"false"`
	Destroys  []string   `json:"destroys,omitempty"`
	Losses    Losses     `json:"losses,omitempty" nullable:"false"`
	Resource  *D         `json:"resource"`
}

// ManyTools is the number of tools above which a model works better with search than with a full list.
const ManyTools = 60

// PathWarnings is the path of the warnings about the stored configuration.
const PathWarnings = "/v1/warnings"

// Warnings lists the probable mistakes in the stored configuration.
type Warnings struct {
	Items []Warning `json:"items" nullable:"false"`
}
