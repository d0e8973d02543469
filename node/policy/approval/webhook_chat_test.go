package approval

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// googleChat is a fake Google Chat webhook. Like the real one, it refuses a message that has unknown JSON fields.
type googleChat struct {
	texts    []string
	refusals int
}

func (c *googleChat) RoundTrip(r *http.Request) (*http.Response, error) {
	var message struct{ Text string }
	in, w := json.NewDecoder(r.Body), httptest.NewRecorder()
	in.DisallowUnknownFields()
	if in.Decode(&message) != nil {
		c.refusals++
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error":{"code":400,"status":"INVALID_ARGUMENT",`+
			`"message":"Invalid JSON payload received. Unknown name \"type\" at 'message': Cannot find field."}}`)
	} else {
		c.texts = append(c.texts, message.Text)
	}
	return w.Result(), nil
}

func TestGoogleChatWebhookReceivesOnlyTheTextField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, chat := newWebhookBench(t), new(googleChat)
		b.setWebhook()
		b.ask("first", "pay", "finance")
		b.ask("second", "refund", "finance")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		Announce(ctx, New(Config{Store: b.state, Control: b.state.Control}, nil), chat, b.health)
		if len(chat.texts) != 2 || !strings.Contains(chat.texts[0], "/approvals/first") || chat.refusals != 1 {
			t.Errorf("the space shows %q after %d refusals, want both requests after one", chat.texts, chat.refusals)
		}
	})
}
