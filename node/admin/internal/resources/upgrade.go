package resources

import (
	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// needsUpgrade refuses a document because subject, a part of it, needs a feature that the cluster lacks.
func needsUpgrade(f raftfsm.Feature, subject string) error {
	return huma.Error409Conflict(f.Refusal(subject))
}
