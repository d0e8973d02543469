package deploy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chartutil"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/scheme"
	clienttesting "k8s.io/client-go/testing"
)

const newImage = `image: {tag: next}`

func TestChartRefusesUpgradesThatEndangerTheMajority(t *testing.T) {
	strategy := func(text string) string { return newImage + ", voters: {updateStrategy: {" + text + "}}" }
	// installVoters explains the letters in pods. An empty refusal means that the upgrade must pass.
	tests := map[string]struct{ pods, values, refusal string }{
		"healthy":                 {"RRR", newImage, ""},
		"one unready":             {"uRR", newImage, "1 of 3 voters ready, and calls need 2.\nNot ready: sallyport-voter-0."},
		"one missing":             {"R-R", newImage, "describe pod sallyport-voter-1\n"},
		"one pending":             {"RRp", newImage, "Not ready: sallyport-voter-2."},
		"upgrade in progress":     {"RdR", newImage, "Not ready: sallyport-voter-1."},
		"none ready":              {"uuu", newImage, ""},
		"single voter":            {"R", newImage, ""},
		"single voter unready":    {"u", newImage, ""},
		"two voters":              {"RR", newImage, ""},
		"one of four unready":     {"uRRR", newImage, "2 of 4 voters ready, and calls need 3"},
		"one of five unready":     {"uRRRR", newImage, ""},
		"two of five unready":     {"uRuRR", newImage, "Not ready: sallyport-voter-0, sallyport-voter-2."},
		"new setting":             {"uRR", `settings: {region: eu}`, "Not ready"},
		"new label":               {"uRR", `voters: {podLabels: {a: b}}`, "Not ready"},
		"new annotation":          {"uRR", `voters: {podAnnotations: {a: b}}`, "Not ready"},
		"only edges change":       {"uRR", `edges: {replicas: 4, settings: {region: eu}}`, ""},
		"more voters":             {"RRR", `voters: {replicas: 5}`, ""},
		"more voters, one down":   {"uRR", `voters: {replicas: 5}`, "1 of 3"},
		"fewer voters":            {"RRRRR", `voters: {replicas: 3}`, "Remove sallyport-voter-3, sallyport-voter-4 from"},
		"fewer without a restart": {"RRR", `voters: {replicas: 1, updateStrategy: {type: OnDelete}}`, "1 of 3"},
		"replaced by hand":        {"uRR", strategy(`type: OnDelete`), ""},
		"unready canary":          {"RRu", strategy(`rollingUpdate: {partition: 2}`), ""},
		"ready canary":            {"uRR", strategy(`rollingUpdate: {partition: 2}`), "Not ready"},
		"override":                {"uRR", newImage + `, majorityCheck: {skipRevision: 7}`, ""},
		"reused override":         {"uRR", newImage + `, majorityCheck: {skipRevision: 6}`, "--set majorityCheck.skipRevision=7"},
		"older chart":             {"uOO", `majorityCheck: null`, "Not ready"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			err := installVoters(t, test.pods).upgrade(test.values)
			if test.refusal == "" {
				check(t, err)
			} else if err == nil || !strings.Contains(err.Error(), test.refusal) {
				t.Errorf("the upgrade returned %v, want a refusal with %q", err, test.refusal)
			}
		})
	}
}

func TestChartChecksTheMajorityWhileVolumesAreEnlarged(t *testing.T) {
	release := installVoters(t, "uRR")
	check(t, release.api.Tracker().Delete(appsv1.SchemeGroupVersion.WithResource("statefulsets"), namespace, "sallyport-voter"))
	check(t, release.upgrade(`voters: {storage: {size: 50Gi}}`))
	if err := release.upgrade(newImage); err == nil || !strings.Contains(err.Error(), "Not ready") {
		t.Errorf("an upgrade of the image returned %v, want a refusal", err)
	}
}

func TestChartRefusesUpgradesIfItCannotReadPods(t *testing.T) {
	release := installVoters(t, "RRR")
	release.api.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, errors.New("forbidden")
	})
	if err := release.upgrade(newImage); err == nil || !strings.Contains(err.Error(), "forbidden") {
		t.Errorf("the upgrade returned %v, want the API server's error", err)
	}
	check(t, release.upgrade(newImage+`, majorityCheck: {enabled: false}`))
}

// installedRelease is a release at revision 6, whose objects the chart can look up.
type installedRelease struct {
	values string
	api    *fake.FakeDynamicClient
}

// installVoters returns a release with one voter for each letter: R is ready, O is ready and from a chart without checksums, u is unready,
// p is pending, d is ready but being deleted, and - is missing.
func installVoters(t *testing.T, pods string) installedRelease {
	values := fmt.Sprintf("voters: {replicas: %d}", len(pods))
	m, err := render("sallyport", values)
	check(t, err)
	set := named[*appsv1.StatefulSet](m, "sallyport-voter")
	objects := []runtime.Object{set}
	for i, state := range pods {
		pod := &corev1.Pod{ObjectMeta: set.Spec.Template.ObjectMeta}
		pod.Name = fmt.Sprint(set.Name, "-", i)
		pod.Namespace = namespace
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: "True"}, {Type: corev1.PodScheduled, Status: "True"}}
		switch state {
		case 'O':
			pod.Annotations = nil
		case 'u':
			pod.Status.Conditions[0].Status = "False"
		case 'p':
			pod.Status.Conditions = nil
		case 'd':
			pod.DeletionTimestamp = new(metav1.Now())
		case '-':
			continue
		}
		objects = append(objects, pod)
	}
	return installedRelease{values: values, api: fake.NewSimpleDynamicClient(scheme.Scheme, objects...)}
}

func (r installedRelease) upgrade(values string) error {
	options := chartutil.ReleaseOptions{Name: "sallyport", Namespace: namespace, Revision: 7, IsUpgrade: true}
	_, err := renderRelease(options, r, r.values, "{"+values+"}")
	return err
}

// GetClientFor implements Helm's engine.ClientProvider.
func (r installedRelease) GetClientFor(apiVersion, kind string) (_ dynamic.NamespaceableResourceInterface, namespaced bool, _ error) {
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(apiVersion, kind))
	return r.api.Resource(resource), true, nil
}
