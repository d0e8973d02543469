package wire

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// PathHealth is the path of the cluster's conditions and risks.
const PathHealth = "/v1/health"

// Health is the result of examining a cluster.
type Health struct {
	Conditions []ClusterCondition `json:"conditions" nullable:"false" doc:"The conditions of all nodes, with the worst first."`
	Risks      []Risk             `json:"risks" nullable:"false"`

	PendingUpgrade *PendingUpgrade `json:"pendingUpgrade,omitempty" doc:"Set while the cluster can go back to the previous release."`

	Grace []AccountsInGrace `json:"grace,omitempty" doc:"The connected accounts that provisioning.grace keeps, by identity provider."`
}

// ClusterCondition is a condition that one or more nodes report in the same state. It has the message of the node that has done so longest.
type ClusterCondition struct {
	health.Condition
	Nodes []string `json:"nodes" nullable:"false"`
}

// Risk is a setup that works now, but is likely to fail or to protect less than it seems to.
type Risk struct {
	Kind    string `json:"kind" enum:"voters,leavers,guard,disk,name,expiry,scope,staleness,backup,accounts,lifetime"`
	Subject string `json:"subject,omitempty" doc:"The resource or node concerned."`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// AccountsInGrace counts the connected accounts that one identity provider's provisioning.grace keeps. They are not a Risk, because in a
// large company somebody has always just left, and the alert would never end.
type AccountsInGrace struct {
	Provider      string    `json:"provider"`
	Accounts      int       `json:"accounts"`
	FirstDeadline time.Time `json:"firstDeadline" doc:"When the first of these accounts is destroyed, unless its user has signed in again."`
}

// PathBundle is the path of the archive for bug reports.
const PathBundle = "/v1/bundle"

// PartKeys follows the name of an identity provider and a slash in the subject of a condition about its signing keys.
const PartKeys = "keys"
