package tokenclient

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/wiretest"
)

// The leader sends an Error to the node that asked it for a token.
func TestErrorKeepsItsJSONNames(t *testing.T) {
	wiretest.CheckJSON[Error](t, "Outcome", "Verdict", "Status", "Code", "Said", "Claims", "Consent", "RetryAfter")
}
