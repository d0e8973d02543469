package deploy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes/scheme"
)

const namespace = "mcp"

// manifest holds the Kubernetes objects that the chart renders for a release.
type manifest []metav1.Object

// render renders the chart as `helm template` does. Each element of values is a YAML document that overrides the earlier ones. An unknown
// or duplicate field in a rendered object is an error.
func render(release string, values ...string) (manifest, error) {
	return renderRelease(chartutil.ReleaseOptions{Name: release, Namespace: namespace}, nil, values...)
}

// renderRelease is like render, and answers the chart's lookups from cluster. Only an upgrade makes lookups.
func renderRelease(options chartutil.ReleaseOptions, cluster engine.ClientProvider, values ...string) (manifest, error) {
	chart, err := loader.Load("helm")
	if err != nil {
		return nil, err
	}
	merged := map[string]any{}
	for _, text := range values {
		next, err := chartutil.ReadValues([]byte(text))
		if err != nil {
			return nil, err
		}
		merged = chartutil.MergeTables(next, merged)
	}
	context, err := chartutil.ToRenderValues(chart, merged, options, nil)
	if err != nil {
		return nil, err
	}
	files, err := engine.RenderWithClientProvider(chart, context, cluster)
	if err != nil {
		return nil, err
	}
	var objects manifest
	for name, text := range files {
		if path.Ext(name) != ".yaml" {
			continue
		}
		more, err := decode(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		objects = append(objects, more...)
	}
	return objects, nil
}

func decode(text string) (objects manifest, err error) {
	types := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(types), monitoringv1.AddToScheme(types)); err != nil {
		return nil, err
	}
	decoder := serializer.NewCodecFactory(types, serializer.EnableStrict).UniversalDeserializer()
	documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(strings.TrimSpace(text))))
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if err != nil {
			return nil, err
		}
		object, _, err := decoder.Decode(document, nil, nil)
		if err != nil {
			return nil, err
		}
		objects = append(objects, object.(metav1.Object))
	}
}

// all returns the rendered Kubernetes objects of type T.
func all[T metav1.Object](m manifest) (found []T) {
	for _, object := range m {
		if typed, ok := object.(T); ok {
			found = append(found, typed)
		}
	}
	return found
}

// named returns the rendered Kubernetes object of type T with the given name, or nil if there is none.
func named[T metav1.Object](m manifest, name string) (none T) {
	for _, object := range all[T](m) {
		if object.GetName() == name {
			return object
		}
	}
	return none
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
