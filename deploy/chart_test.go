package deploy

import (
	"os"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const withBackup = `{voters: {keySecret: voter-key}, backup: {enabled: true, tokenSecret: backup-token, claim: backups}}`

func everything(t *testing.T) string {
	text, err := os.ReadFile("testdata/everything.yaml")
	check(t, err)
	return string(text)
}

func TestHelmChartRendersValidAndConsistentKubernetesObjects(t *testing.T) {
	tests := map[string]struct {
		release string
		values  []string
		objects int
	}{
		"defaults":     {"sallyport", nil, 17},
		"everything":   {"prod", []string{everything(t)}, 22},
		"longest name": {strings.Repeat("a", 53), []string{everything(t)}, 22},
		"smallest":     {"true", []string{`{voters: {replicas: 1}, service: {udp: none}, rbac: {createClusterRole: false}}`}, 15},
		"own CA":       {"prod", []string{withBackup, `networkPolicy: {enabled: true}`}, 19},
		"public CA":    {"prod", []string{withBackup, `{tls: {secret: tls}, image: {digest: "sha256:00"}}`}, 18},
		"assigned ids": {"prod", []string{`podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}`}, 17},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			m, err := render(test.release, test.values...)
			check(t, err)
			if len(m) != test.objects {
				t.Errorf("%d objects, want %d", len(m), test.objects)
			}
			for _, set := range all[*appsv1.StatefulSet](m) {
				checkWorkload(t, set.Name, set.Spec.Template.Spec, set.Spec.VolumeClaimTemplates[0].Name)
				checkStatefulSet(t, m, set)
				checkServices(t, m, set.Spec.Template)
				checkNetworkPolicy(t, m, set.Spec.Template)
			}
			for _, job := range all[*batchv1.CronJob](m) {
				pod := job.Spec.JobTemplate.Spec.Template
				checkWorkload(t, job.Name, pod.Spec)
				for _, service := range all[*corev1.Service](m) {
					if serves(service, pod.Labels) {
						t.Errorf("Service %s selects the backup job", service.Name)
					}
				}
			}
		})
	}
}

func TestBackupCronJobPrunesOldBackupsUnlessPruningIsDisabled(t *testing.T) {
	for values, want := range map[string]string{
		`{}`: "14", `backup: {keep: 3}`: "3", `backup: {keep: 0}`: "", `backup: {keep: null}`: "", `backup: {fileName: latest}`: "",
	} {
		m, err := render("prod", withBackup, values)
		check(t, err)
		args := all[*batchv1.CronJob](m)[0].Spec.JobTemplate.Spec.Template.Spec.Containers[0].Args
		if _, got, _ := strings.Cut(strings.Join(args, " "), "--keep="); got != want {
			t.Errorf("%s: --keep is %q, want %q", values, got, want)
		}
	}
}

func checkWorkload(t *testing.T, name string, pod corev1.PodSpec, volumes ...string) {
	if len(name) > 52 {
		t.Errorf("%s leaves no room for the suffix that its controller adds", name)
	}
	for _, volume := range pod.Volumes {
		volumes = append(volumes, volume.Name)
	}
	var mounts []string
	for _, mount := range pod.Containers[0].VolumeMounts {
		mounts = append(mounts, mount.Name)
	}
	if !slices.Equal(mounts, volumes) {
		t.Errorf("%s mounts %v and has the volumes %v", name, mounts, volumes)
	}
}

func checkStatefulSet(t *testing.T, m manifest, set *appsv1.StatefulSet) {
	pod := set.Spec.Template
	if !selects(t, set.Spec.Selector, pod.Labels) || set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement {
		t.Errorf("%s does not start its pods in parallel", set.Name)
	}
	if scaled := named[*autoscalingv2.HorizontalPodAutoscaler](m, set.Name) != nil; scaled != (set.Spec.Replicas == nil) {
		t.Errorf("%s must have either replicas or an autoscaler", set.Name)
	}
	for _, budget := range all[*policyv1.PodDisruptionBudget](m) {
		if selects(t, budget.Spec.Selector, pod.Labels) != (budget.Name == set.Name) {
			t.Errorf("the disruption budget %s must select the pods of %s only if it has that name", budget.Name, set.Name)
		}
	}
}

func checkServices(t *testing.T, m manifest, pod corev1.PodTemplateSpec) {
	monitors, scrapes := all[*monitoringv1.ServiceMonitor](m), 0
	for _, service := range all[*corev1.Service](m) {
		if !serves(service, pod.Labels) {
			continue
		}
		for _, port := range service.Spec.Ports {
			if containerPort(pod.Spec, port.TargetPort, port.Protocol) == 0 {
				t.Errorf("the port %s of Service %s matches no container port", port.Name, service.Name)
			}
			for _, monitor := range monitors {
				if selects(t, &monitor.Spec.Selector, service.Labels) && monitor.Spec.Endpoints[0].Port == port.Name {
					scrapes++
				}
			}
		}
	}
	if scrapes != len(monitors) {
		t.Errorf("pods with %v are scraped %d times, want once for each monitor", pod.Labels, scrapes)
	}
}

// checkNetworkPolicy checks that every port has a rule, and that only nodes may reach the ports for traffic between nodes.
func checkNetworkPolicy(t *testing.T, m manifest, pod corev1.PodTemplateSpec) {
	for _, policy := range all[*networkingv1.NetworkPolicy](m) {
		for _, port := range pod.Spec.Containers[0].Ports {
			i := slices.IndexFunc(policy.Spec.Ingress, func(rule networkingv1.NetworkPolicyIngressRule) bool {
				return slices.ContainsFunc(rule.Ports, func(p networkingv1.NetworkPolicyPort) bool {
					return p.Port.IntVal == port.ContainerPort && *p.Protocol == port.Protocol
				})
			})
			if i < 0 || !selects(t, &policy.Spec.PodSelector, pod.Labels) {
				t.Fatalf("the network policy has no rule for the port %s", port.Name)
			}
			from := policy.Spec.Ingress[i].From
			nodesOnly := len(from) == 1 && selects(t, from[0].PodSelector, pod.Labels) && !selects(t, from[0].PodSelector, nil)
			if nodesOnly != (port.Name == "cluster" || strings.HasPrefix(port.Name, "gossip")) {
				t.Errorf("the port %s is open to %v, want only the cluster and gossip ports limited to nodes", port.Name, from)
			}
		}
	}
}

func selects(t *testing.T, selector *metav1.LabelSelector, set labels.Set) bool {
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	check(t, err)
	return parsed.Matches(set)
}

func serves(service *corev1.Service, pod labels.Set) bool {
	return labels.SelectorFromSet(service.Spec.Selector).Matches(pod)
}

// containerPort returns the number of the pod's port with the given name and protocol, or 0 if there is none.
func containerPort(pod corev1.PodSpec, name intstr.IntOrString, protocol corev1.Protocol) uint16 {
	for _, port := range pod.Containers[0].Ports {
		if port.Name == name.StrVal && port.Protocol == protocol {
			return uint16(port.ContainerPort)
		}
	}
	return 0
}

func TestVoterAndEdgeValuesOverrideSharedChartValues(t *testing.T) {
	m, err := render("sallyport", everything(t), `{service: {udp: none}, voters: {settings: {remove-dead-edge: 2d}}}`)
	check(t, err)
	for set, want := range map[string][]string{
		"sallyport-voter": {
			"--region=eu", "--audit-arguments=true", "--remove-dead-edge=2d", "--pod-voters=5", "--alt-svc=off", "--pod-shared-name=gateway.example",
		},
		"sallyport-edge": {"--region=us", "--audit-arguments=false", "--advertise=https://gateway.example"},
	} {
		args := named[*appsv1.StatefulSet](m, set).Spec.Template.Spec.Containers[0].Args
		for _, arg := range want {
			if !slices.Contains(args, arg) {
				t.Errorf("%s lacks %s: %v", set, arg, args)
			}
		}
	}
}

func TestHelmChartMountsTheVaultTokenFile(t *testing.T) {
	const variable, dir = "VAULT_KUBERNETES_TOKEN_FILE", "/var/run/secrets/sallyport/"
	for values, want := range map[string]string{
		`{}`:                   dir + `token for ""`,
		`vaultAudience: vault`: dir + `vault-token for "vault"`,
		`{extraEnv: [{name: ` + variable + `, value: /all}], voters: {extraEnv: [{name: ` + variable + `, value: /own}]}}`: "/own",
	} {
		m, err := render("sallyport", values)
		check(t, err)
		pod, got := named[*appsv1.StatefulSet](m, "sallyport-voter").Spec.Template.Spec, ""
		for _, env := range pod.Containers[0].Env {
			if env.Name == variable {
				got += env.Value
			}
		}
		for _, source := range pod.Volumes[0].Projected.Sources {
			if token := source.ServiceAccountToken; token != nil && dir+token.Path == got {
				got += ` for "` + token.Audience + `"`
			}
		}
		if got != want {
			t.Errorf("%s: the token file is %s, want %s", values, got, want)
		}
	}
}

// The admin Service has no affinity, which would hold an operator at a voter that does not respond.
func TestOnlyTheClientsServicesHaveAffinity(t *testing.T) {
	for value, affinity := range map[string]corev1.ServiceAffinity{
		"": "ClientIP", "sessionAffinity: null": "ClientIP", "sessionAffinity: None": "None", "type: NodePort": "ClientIP",
		"type: LoadBalancer": "None", "type: LoadBalancer, sessionAffinity: ClientIP": "ClientIP",
	} {
		m, err := render("sallyport", "service: {udp: separate, "+value+"}")
		check(t, err)
		for name, want := range map[string]corev1.ServiceAffinity{"sallyport": affinity, "sallyport-udp": affinity, "sallyport-admin": ""} {
			if got := named[*corev1.Service](m, name).Spec.SessionAffinity; got != want {
				t.Errorf("with %q, the Service %s has the affinity %q, want %q", value, name, got, want)
			}
		}
	}
}

func TestChartRefusesInvalidValues(t *testing.T) {
	for values, want := range map[string]string{
		`voters: {replica: 5}`:          "replica",
		`voters: {replicas: 0}`:         "replicas",
		`url: gateway.example`:          "url",
		`service: {udp: true}`:          "udp",
		`voters: {keySecret: ""}`:       "backup needs voters.keySecret",
		`edges: {keySecret: voter-key}`: "must differ",
		`backup: {claim: ""}`:           "backup.claim",
		`backup: {tokenSecret: ""}`:     "backup.tokenSecret",
		`admin: {public: true}`:         "networkPolicy.admins needs",
		// The chart's values schema does not catch this misspelling of runAsUser. The strict decoding of the rendered objects must catch it.
		`securityContext: {runasuser: 1}`: "unknown field",
	} {
		if _, err := render("sallyport", everything(t), values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", values, err, want)
		}
	}
}
