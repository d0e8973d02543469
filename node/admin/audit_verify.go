package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// AuditVerified is the result of verifying a node's audit log.
type AuditVerified = audit.Verified

// VerifyAudit verifies the copy of a node's audit log in dir against the checkpoints of this cluster, or of a former cluster if its id is
// given. It chooses a former cluster by itself only if no other node has had the name, or an intruder could replace a node's log with that
// of its lost namesake.
func VerifyAudit(dir string, heads []*wire.AuditHead, formerCluster string) (AuditVerified, error) {
	if formerCluster != "" {
		if !slices.ContainsFunc(heads, func(h *wire.AuditHead) bool { return h.FormerCluster == formerCluster }) {
			return AuditVerified{}, fmt.Errorf("no backup of a cluster with the id %q has been restored into this cluster", formerCluster)
		}
		return verifyAgainst(dir, heads, formerCluster)
	}
	found, err := verifyAgainst(dir, heads, "")
	if err == nil {
		return found, nil
	}
	namesakes := slices.DeleteFunc(slices.Clone(heads), func(h *wire.AuditHead) bool { return h.Node != found.Node })
	for _, h := range namesakes {
		if h.FormerCluster == "" {
			continue
		}
		if len(namesakes) == 1 {
			return verifyAgainst(dir, heads, h.FormerCluster)
		}
		// Any log continues from the checkpoint of an empty one, so a match counts only if it proves a record.
		if former, failed := verifyAgainst(dir, heads, h.FormerCluster); failed == nil && (former.Proven > 0 || former.Records == 0) {
			return AuditVerified{}, fmt.Errorf("this log matches node %s of a former cluster: verify it with --former-cluster %s; "+
				"but if it comes from a node of the present cluster, that node's log was replaced", h.Node, h.FormerCluster)
		}
		err = fmt.Errorf("%w\nif the log is from node %s of a former cluster, pass --former-cluster %s", err, h.Node, h.FormerCluster)
	}
	return found, err
}

func verifyAgainst(dir string, heads []*wire.AuditHead, formerCluster string) (AuditVerified, error) {
	return audit.Verify(dir, func(node string) (known audit.Known, ok bool) {
		for _, h := range heads {
			if h.Node != node || h.FormerCluster != formerCluster {
				continue
			}
			head, err := audit.ParseChain(h.Chain)
			if err != nil {
				return known, false
			}
			known.Head = head
			if h.Start != "" {
				known.Start, err = audit.ParseChain(h.Start)
				if err != nil {
					return known, false
				}
			}
			known.Past, err = parseCheckpoints(h.Past)
			if err == nil {
				known.Deleted, err = parseCheckpoints(h.Deleted)
			}
			known.YoungestDeletion = h.YoungestDeletion
			return known, err == nil
		}
		return known, false
	})
}

func parseCheckpoints(heads []wire.PastAuditHead) (map[audit.Chain]time.Time, error) {
	times := map[audit.Chain]time.Time{}
	for _, h := range heads {
		chain, err := audit.ParseChain(h.Chain)
		if err != nil {
			return nil, err
		}
		times[chain] = h.Time
	}
	return times, nil
}
