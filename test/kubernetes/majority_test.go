//go:build kubernetes && linux

package kubernetes

import (
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// protectMajority tries upgrades while first one and then two of the five voters are unready.
func protectMajority(t *testing.T) {
	const restart = "--set voters.podLabels.change=first "
	members := waitMembers(t)
	waitPods(t)
	wantRefusal(t, "--set voters.replicas=3", "Remove sallyport-voter-3, sallyport-voter-4 from the cluster")

	resumeFirst := pauseVoter(t, "sallyport-voter-0")
	retry(t, "", startUpgrade+restart+"--dry-run=server")

	resumeSecond := pauseVoter(t, "sallyport-voter-1")
	// A write succeeds only once the three other voters have a leader.
	retry(t, "", "sallyport token issue --agent Tester"+asAdmin)
	retry(t, "", kubectl+"wait --for condition=Ready pod sallyport-voter-2 sallyport-voter-3 sallyport-voter-4")
	run(t, startUpgrade+"--set service.annotations.restarts=nothing")
	const unready = "Not ready: sallyport-voter-0, sallyport-voter-1"
	wantRefusal(t, restart+"--dry-run=server", unready)
	wantRefusal(t, restart+"--atomic", unready)
	override := wantRefusal(t, restart, unready)
	call(t)

	run(t, startUpgrade+restart+override)
	// Helm reuses the override with the other values, but it must not apply again.
	wantRefusal(t, "--set voters.podLabels.change=second", unready)
	retry(t, "", kubectl+"wait pod/sallyport-voter-4 --for jsonpath={.metadata.labels.change}=first")

	run(t, "helm rollback sallyport -n mcp")
	resumeFirst()
	resumeSecond()
	run(t, kubectl+"rollout status statefulset sallyport-voter")
	waitPods(t)
	wantReplaced(t, members, waitMembers(t))
	call(t)
}

// wantRefusal checks that the chart refuses an upgrade for the given reason and changes nothing. It returns the suggested override.
func wantRefusal(t *testing.T, flags, reason string) (override string) {
	t.Helper()
	state := func() string {
		return run(t, "helm history sallyport -n mcp") + run(t, kubectl+"get statefulsets -o jsonpath={.items[*].metadata.generation}")
	}
	before := state()
	_, err := try(waitTimeout, "", startUpgrade+flags)
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Fatalf("the upgrade with %s returned %v, want a refusal with %q", flags, err, reason)
	}
	if after := state(); after != before {
		t.Fatalf("the refused upgrade changed the release from\n%s\nto\n%s", before, after)
	}
	return regexp.MustCompile(`--set majorityCheck\S+`).FindString(err.Error())
}

// pauseVoter stops a voter with SIGSTOP, and waits until its pod is unready.
func pauseVoter(t *testing.T, pod string) (resume func()) {
	pid := processOf(t, pod)
	check(t, syscall.Kill(pid, syscall.SIGSTOP))
	resume = sync.OnceFunc(func() { check(t, syscall.Kill(pid, syscall.SIGCONT)) })
	t.Cleanup(resume)
	retry(t, "", kubectl+"wait --for condition=Ready=false pod "+pod)
	return resume
}
