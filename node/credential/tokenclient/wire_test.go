package tokenclient

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/wiretest"
)

// The leader sends an Error as JSON to the node that asked it for a token, so renaming a field would break a cluster that runs two
// versions.
func TestTokenErrorSentBetweenNodesKeepsItsJSONFieldNames(t *testing.T) {
	wiretest.CheckJSON[Error](t, "Outcome", "Verdict", "Status", "Code", "Said", "Claims", "Consent", "RetryAfter")
}
