package cli

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestUntaggedBuildReportsTheCurrentReleaseAsItsVersion(t *testing.T) {
	for _, c := range []struct{ linked, module, want string }{
		{"", "v0.0.0-20261227000000-46a2c168abcd", release + "-g46a2c168"},
		{"", "v0.0.0-20261227000000-46a2c168abcd+dirty", release + "-g46a2c168-dirty"},
		{"", "(devel)", release},
		{"", "", release},
		{"", "v1.2.3", "v1.2.3"},
		{"v4.5.6", "v1.2.3", "v4.5.6"},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "46a2"}}}
		if got := (Build{Version: c.linked}).withDefaults(info); got.Version != c.want || got.Commit != "46a2" {
			t.Errorf("%q and %q give %+v, want the version %s and the commit", c.linked, c.module, got, c.want)
		}
	}
}

// `make dist` writes the version into the Helm chart and the Compose file. The checked-in copies must be current too, because
// people also use them directly.
func TestDeploymentFilesNameTheRelease(t *testing.T) {
	for file, want := range map[string]string{
		"helm/Chart.yaml": "\nversion: " + release + "\nappVersion: " + release + "\n",
		"compose.yaml":    "/sallyport:" + release + "}",
	} {
		if text, err := os.ReadFile("../../../deploy/" + file); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("deploy/%s lacks %q (err %v)", file, want, err)
		}
	}
}
