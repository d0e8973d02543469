package cluster

import (
	"context"
	"encoding/hex"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Request IDs keep a retried write from being applied twice. During a rolling upgrade the retry may reach a leader of another release, so
// all releases must derive the same IDs.
func TestRequestIDsMatchReleasedVersions(t *testing.T) {
	ctx := WithRequest(t.Context(), "r1")
	for _, write := range []struct {
		ctx     context.Context
		command raftfsm.Command
		want    string
	}{
		{ctx, &raftfsm.PutAgent{}, "ed51220e15162a2974922f3d7b22c923"},
		{ctx, (*raftfsm.Revoke)(nil), "873a4d65bccacc44f415ac2ef574a660"},
		{WithPart(ctx, "part"), &raftfsm.PutUpstream{}, "459709092e1cf1a79afc5c3da7eed70b"},
	} {
		id := nextRequest(write.ctx, write.command)
		if got := hex.EncodeToString(id[:]); got != write.want {
			t.Errorf("the request id of %T is %s, want %s", write.command, got, write.want)
		}
	}
}
