package cli

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

const (
	// ecsMetadataVariable holds the URL of the task metadata endpoint in every container of Amazon ECS. See
	// https://docs.aws.amazon.com/AmazonECS/latest/developerguide/task-metadata-endpoint-v4-fargate.html.
	ecsMetadataVariable = "ECS_CONTAINER_METADATA_URI_V4"
	ecsMetadataTimeout  = 10 * time.Second
)

// ecsTask is the Amazon ECS task that the node runs in, if metadataURL is set. Fargate keeps a task's limit out of its containers' cgroups.
type ecsTask struct {
	metadataURL string
	log         *slog.Logger
	limit       int64 // 0 until the endpoint has answered; a task's limit never changes
	hasWarned   bool
}

// memoryLimit returns the task's memory limit in bytes, or noMemoryLimit. After a failure, the next call asks the endpoint again.
func (t *ecsTask) memoryLimit(ctx context.Context) int64 {
	if t.metadataURL != "" && t.limit == 0 {
		var err error
		t.limit, err = t.fetchMemoryLimit(ctx)
		if err != nil && ctx.Err() == nil && !t.hasWarned {
			t.hasWarned = true
			t.log.Warn("cannot read the memory limit of the ECS task: set GOMEMLIMIT if the node does not find it later", "error", err)
		}
	}
	return t.knownMemoryLimit()
}

// knownMemoryLimit is memoryLimit without a request.
func (t *ecsTask) knownMemoryLimit() int64 { return cmp.Or(t.limit, noMemoryLimit) }

func (t *ecsTask) fetchMemoryLimit(ctx context.Context) (int64, error) {
	var metadata struct {
		Limits struct {
			MiB uint32 `json:"Memory"`
		} `json:"Limits"`
	}
	// This transport uses no proxy, which could not reach the link-local endpoint.
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: ecsMetadataTimeout}
	if err := (oauthmeta.Reader{Client: client}).Get(ctx, t.metadataURL+"/task", &metadata); err != nil {
		return 0, err
	}
	return cmp.Or(int64(metadata.Limits.MiB)<<20, noMemoryLimit), nil
}
