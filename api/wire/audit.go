package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// PathAudit is the path for searching and following the audit log.
const PathAudit = "/v1/audit"

// AuditRecord is one entry of the audit log.
type AuditRecord = auditrecord.Record

// AuditList is the result of an audit search, oldest record first.
type AuditList struct {
	Records []AuditRecord `json:"records" nullable:"false"`
	// Missing maps each node whose records are absent or incomplete to the reason.
	Missing map[string]string `json:"missing,omitempty"`
	// Damaged maps some of those nodes to the log files of which the search has skipped damaged or unreadable parts.
	Damaged map[string][]string `json:"damaged,omitempty"`
	// LostEnds lists the nodes in Missing that were removed, and lack at most their last records.
	LostEnds []string `json:"lostEnds,omitempty"`
	// Older is set if more records match. Pass it as the parameter "before" to get them.
	Older string `json:"older,omitempty"`
	// UnknownNames explains an empty result. It has a sentence for each filter that names nothing known.
	UnknownNames []string `json:"unknownNames,omitempty"`
}

// MergeCalls returns one record for each request, with the fields of its outcome.
func (l AuditList) MergeCalls() []AuditRecord { return auditrecord.MergeCalls(l.Records) }

// AuditHead is the checkpoint of one node's audit hash chain that is stored in the replicated state.
type AuditHead struct {
	Node string `json:"node"`
	// FormerCluster is the id of the node's cluster, if that is another one, whose backup was restored here.
	FormerCluster string `json:"formerCluster,omitempty"`
	// Chain is the chain hash of the node's last record at Time.
	Chain string    `json:"chain"`
	Time  time.Time `json:"time"`
	// Start is the chain hash of the last record dropped by retention. Since is the start time of the oldest remaining segment.
	Start string    `json:"start,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// Past holds earlier checkpoints, which a genuine log must also contain.
	Past []PastAuditHead `json:"past,omitempty"`
	// Deleted holds the checkpoints from before Since, which a log must contain only if it has records that old.
	Deleted []PastAuditHead `json:"deleted,omitempty"`
	// YoungestDeletion is the deletion that took the youngest records.
	YoungestDeletion auditrecord.Deletion `json:"youngestDeletion,omitzero"`
}

// PastAuditHead is an earlier checkpoint of a node's audit hash chain.
type PastAuditHead struct {
	Chain string    `json:"chain"`
	Time  time.Time `json:"time"`
}
