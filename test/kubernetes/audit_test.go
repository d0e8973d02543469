//go:build kubernetes && linux

package kubernetes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"testing"
	"time"
)

// scaleEdgesToZero makes calls at the edge, and then scales it away at once, which deletes its volume. A search must still find the calls.
func scaleEdgesToZero(t *testing.T) {
	const pod, calls = "sallyport-edge-0", 20
	edge := waitMembers(t)[pod].ID
	caller := newAgentAt(t, pod)
	defer caller.client.CloseIdleConnections()
	before := countCallsAt(t, edge)
	for range calls {
		_, err := caller.greet("greeter")
		check(t, err)
	}

	run(t, kubectl+"scale statefulset sallyport-edge --replicas 0")
	eventually(t, "the edge's volume to be deleted", func() error {
		left, err := try(time.Minute, "", kubectl+"get pod/"+pod+" pvc/data-"+pod+" --ignore-not-found -o name")
		if err == nil && left != "" {
			return fmt.Errorf("there is still %s", left)
		}
		return err
	})
	if got := countCallsAt(t, edge) - before; got != calls {
		t.Errorf("a search finds %d new calls of the deleted edge, want %d", got, calls)
	}

	run(t, kubectl+"scale statefulset sallyport-edge --replicas "+strconv.Itoa(edges))
	waitPods(t)
	waitMembers(t)
}

// newAgentAt returns an agent that connects to one pod instead of the Service.
func newAgentAt(t *testing.T, pod string) agent {
	service, err := url.Parse(gatewayURL)
	check(t, err)
	address := run(t, kubectl+"get pod "+pod+" -o jsonpath={.status.podIP}:{.spec.containers[0].ports[0].containerPort}")
	a := newAgent(t, true)
	a.url = "https://" + address
	a.client.Transport.(*http.Transport).TLSClientConfig.ServerName = service.Hostname()
	return a
}

func countCallsAt(t *testing.T, node string) int {
	var records []json.RawMessage
	out := retry(t, "", "sallyport audit search --only calls --limit 5000 -o json --node "+node+asAdmin)
	check(t, json.Unmarshal([]byte(out), &records))
	return len(records)
}
