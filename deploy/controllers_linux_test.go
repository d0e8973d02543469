package deploy

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// kubernetes simulates a Kubernetes cluster in which the Helm chart is installed. Pods are created and deleted only when the test asks.
type kubernetes struct {
	*network
	api      *apiServer
	apiAddr  netip.Addr
	services *services

	values  []string
	release manifest
	secrets map[string]map[string]string
	claims  map[string]string // the directory of each persistent volume claim
	pods    map[string]*pod
}

func newKubernetes(t *testing.T, subnet byte) *kubernetes {
	k := &kubernetes{
		network: newNetwork(t, subnet),
		api:     &apiServer{t: t, configMaps: map[string]map[string]string{}, tokens: map[string]boundToken{}},
		secrets: map[string]map[string]string{}, claims: map[string]string{}, pods: map[string]*pod{},
	}
	var ca string
	k.apiAddr, ca = k.serveTLS(k.api.handler())
	k.api.updateConfigMap("kube-root-ca.crt", map[string]string{"ca.crt": ca})
	k.services = newServices(k.network)
	return k
}

// upgrade simulates `helm upgrade --install --reuse-values --wait`.
func (k *kubernetes) upgrade(values ...string) {
	k.t.Helper()
	k.values = append(k.values, values...)
	var err error
	k.release, err = render("sallyport", k.values...)
	check(k.t, err)
	k.api.apply(k.release)
	for _, service := range all[*corev1.Service](k.release) {
		k.services.create(service)
	}
	k.reconcile()
}

// reconcile simulates the StatefulSet controller. It creates all missing pods, deletes surplus ones, and then replaces outdated ones one
// by one. It returns when all pods are ready.
func (k *kubernetes) reconcile() {
	k.t.Helper()
	k.createMissing()
	for _, set := range all[*appsv1.StatefulSet](k.release) {
		for i := *set.Spec.Replicas; k.pods[podOf(set, i).Name] != nil; i++ {
			name := podOf(set, i).Name
			k.deletePod(name)
			if set.Spec.PersistentVolumeClaimRetentionPolicy.WhenScaled == appsv1.DeletePersistentVolumeClaimRetentionPolicyType {
				k.deleteVolume(name)
			}
		}
	}
	k.waitReady()
	for _, set := range all[*appsv1.StatefulSet](k.release) {
		for i := *set.Spec.Replicas - 1; i >= 0; i-- {
			if want := podOf(set, i); !reflect.DeepEqual(k.pods[want.Name].PodTemplateSpec, want) {
				k.deletePod(want.Name)
				k.createMissing()
				k.waitReady()
			}
		}
	}
}

func (k *kubernetes) createMissing() {
	for _, set := range all[*appsv1.StatefulSet](k.release) {
		for i := range *set.Spec.Replicas {
			if template := podOf(set, i); k.pods[template.Name] == nil {
				p := k.preparePod(template)
				p.process = p.start(p.args)
				k.pods[p.Name] = p
				k.services.add(p)
			}
		}
	}
}

func podOf(set *appsv1.StatefulSet, ordinal int32) corev1.PodTemplateSpec {
	p := *set.Spec.Template.DeepCopy()
	p.Name, p.Spec.Subdomain = fmt.Sprint(set.Name, "-", ordinal), set.Spec.ServiceName
	for _, claim := range set.Spec.VolumeClaimTemplates {
		source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + p.Name}}
		p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: source})
	}
	return p
}

func (k *kubernetes) podNames() []string { return slices.Sorted(maps.Keys(k.pods)) }

func (k *kubernetes) waitReady() {
	k.t.Helper()
	for _, name := range k.podNames() {
		eventually(k.t, name+" to be ready", k.pods[name].ready)
	}
}

// deletePod stops a pod gracefully. The preStop hook is not run, but its duration is subtracted from the grace period.
func (k *kubernetes) deletePod(name string) {
	k.t.Helper()
	p := k.pods[name]
	seconds := *p.Spec.TerminationGracePeriodSeconds - p.Spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds
	check(k.t, p.terminate(time.Duration(seconds)*time.Second))
	k.killPods(name)
}

// killPods kills pods without a shutdown, as if their machines had failed.
func (k *kubernetes) killPods(names ...string) {
	for _, name := range names {
		p := k.pods[name]
		p.kill()
		k.detach(p.endpoint)
		k.services.remove(p)
		k.api.invalidateTokens(name)
		delete(k.pods, name)
	}
}

func (k *kubernetes) deleteVolume(pod string) { delete(k.claims, "data-"+pod) }

// runJob simulates `kubectl create job NAME --from cronjob/CRONJOB`. It returns when the job has succeeded.
func (k *kubernetes) runJob(name, cronJob string) {
	k.t.Helper()
	job := named[*batchv1.CronJob](k.release, cronJob).Spec.JobTemplate.Spec.DeepCopy()
	job.Template.Labels[batchv1.JobNameLabel] = name
	var err error
	for attempt := range *job.BackoffLimit + 1 {
		job.Template.Name = fmt.Sprint(name, "-", attempt)
		p := k.preparePod(job.Template)
		if _, err = p.exec(p.args...); err == nil {
			return
		}
	}
	k.t.Fatal(err)
}
