package deploy

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const (
	serviceDomain = namespace + ".svc.cluster.local"
	podResolver   = "search " + serviceDomain + " svc.cluster.local cluster.local\noptions ndots:5"
)

type pod struct {
	corev1.PodTemplateSpec
	*container
	*process
	args []string
}

func (p *pod) fqdn() string { return p.Name + "." + p.Spec.Subdomain + "." + serviceDomain }

// preparePod sets up the network, environment and volumes of a pod.
func (k *kubernetes) preparePod(template corev1.PodTemplateSpec) *pod {
	p := &pod{PodTemplateSpec: template}
	var aliases []string
	if p.Spec.Subdomain != "" {
		aliases = append(aliases, p.fqdn())
	}
	p.container = k.newContainer(p.Name, podResolver, aliases...)
	spec, security := p.Spec.Containers[0], p.Spec.SecurityContext
	if len(p.Spec.Containers) != 1 || len(p.Spec.InitContainers) != 0 || len(spec.Command) != 0 {
		k.t.Fatalf("%s: only one container with the image's entrypoint is supported", p.Name)
	}
	p.UID = mapped(*security.RunAsUser)
	p.GID = mapped(*security.RunAsGroup)
	p.Groups = []int{mapped(*security.FSGroup)}
	p.Env = append(p.Env, "KUBERNETES_SERVICE_HOST="+k.apiAddr.String(), "KUBERNETES_SERVICE_PORT=443")
	var references []string
	for _, variable := range spec.Env {
		value := strings.NewReplacer(references...).Replace(variable.Value)
		if variable.ValueFrom != nil {
			value = p.field(variable.ValueFrom.FieldRef)
		}
		p.Env = append(p.Env, variable.Name+"="+value)
		references = append(references, "$("+variable.Name+")", value)
	}
	for _, arg := range spec.Args {
		p.args = append(p.args, strings.NewReplacer(references...).Replace(arg))
	}
	dirs := map[string]string{}
	for _, volume := range p.Spec.Volumes {
		dirs[volume.Name] = k.volume(p, volume)
	}
	for _, m := range spec.VolumeMounts {
		p.mount(dirs[m.Name], m.MountPath, m.ReadOnly)
	}
	return p
}

// field returns the value of a pod's field, as the downward API of Kubernetes does.
func (p *pod) field(ref *corev1.ObjectFieldSelector) string {
	fields := map[string]string{"metadata.name": p.Name, "metadata.namespace": namespace, "status.podIP": p.addr.String()}
	for key, value := range p.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	value, ok := fields[ref.FieldPath]
	if !ok {
		p.t.Fatalf("%s has no field %s", p.Name, ref.FieldPath)
	}
	return value
}

// volume returns the directory to mount for one of a pod's volumes.
func (k *kubernetes) volume(p *pod, v corev1.Volume) string {
	var files map[string]string
	var mode *int32
	switch {
	case v.PersistentVolumeClaim != nil:
		return k.claim(v.PersistentVolumeClaim.ClaimName, p.Spec.SecurityContext)
	case v.Secret != nil:
		files, mode = k.items(v.Name, k.secrets[v.Secret.SecretName], v.Secret.Items), v.Secret.DefaultMode
	case v.ConfigMap != nil:
		files, mode = k.items(v.Name, k.api.configMap(v.ConfigMap.Name), v.ConfigMap.Items), v.ConfigMap.DefaultMode
	case v.Projected != nil:
		files, mode = k.project(p, v), v.Projected.DefaultMode
	default:
		k.t.Fatalf("volume %s: its type is not supported", v.Name)
	}
	dir := k.t.TempDir()
	for name, content := range files {
		// The volume is laid out as the kubelet does it: each file belongs to root, is stored in ..data, and is reached through a symbolic link.
		writeFile(k.t, filepath.Join(dir, "..data", name), content, fs.FileMode(*cmp.Or(mode, new(int32(0o644)))))
		check(k.t, os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
	}
	check(k.t, applyFSGroup(dir, mapped(*p.Spec.SecurityContext.FSGroup), 0o440))
	return dir
}

func (k *kubernetes) items(volume string, data map[string]string, items []corev1.KeyToPath) map[string]string {
	if data == nil {
		k.t.Fatalf("volume %s: its source does not exist", volume)
	}
	if len(items) == 0 {
		return data
	}
	files := map[string]string{}
	for _, item := range items {
		files[item.Path] = data[item.Key]
		if data[item.Key] == "" {
			k.t.Fatalf("volume %s: its source has no key %s", volume, item.Key)
		}
	}
	return files
}

func (k *kubernetes) project(p *pod, v corev1.Volume) map[string]string {
	files := map[string]string{}
	for _, source := range v.Projected.Sources {
		switch {
		case source.ServiceAccountToken != nil:
			files[source.ServiceAccountToken.Path] = k.api.issue(p.Spec.ServiceAccountName, p.Name, source.ServiceAccountToken)
		case source.ConfigMap != nil:
			maps.Copy(files, k.items(v.Name, k.api.configMap(source.ConfigMap.Name), source.ConfigMap.Items))
		case source.DownwardAPI != nil:
			for _, item := range source.DownwardAPI.Items {
				files[item.Path] = p.field(item.FieldRef)
			}
		default:
			k.t.Fatalf("volume %s: a source is not supported", v.Name)
		}
	}
	return files
}

// claim returns the directory that backs a persistent volume claim. A new directory contains lost+found, as a new ext4 volume does.
func (k *kubernetes) claim(name string, security *corev1.PodSecurityContext) string {
	if k.claims[name] == "" {
		k.claims[name] = k.t.TempDir()
		check(k.t, os.Mkdir(filepath.Join(k.claims[name], "lost+found"), 0o700))
	}
	dir, group := k.claims[name], mapped(*security.FSGroup)
	info, err := os.Stat(dir)
	check(k.t, err)
	const wanted = fs.ModeSetgid | 0o770
	matches := info.Mode()&wanted == wanted && int(info.Sys().(*syscall.Stat_t).Gid) == group
	if policy := security.FSGroupChangePolicy; !matches || policy == nil || *policy != corev1.FSGroupChangeOnRootMismatch {
		check(k.t, applyFSGroup(dir, group, 0o660))
	}
	return dir
}

func applyFSGroup(dir string, group int, bits fs.FileMode) error {
	return filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&fs.ModeSymlink != 0 {
			return err
		}
		mode := info.Mode() | bits
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Chown(name, -1, group), os.Chmod(name, mode))
	})
}

// ready returns nil if the pod passes its startup and readiness probes.
func (p *pod) ready() error {
	spec := p.Spec.Containers[0]
	for _, probe := range []*corev1.Probe{spec.StartupProbe, spec.ReadinessProbe} {
		if _, err := p.get(probe.HTTPGet); err != nil {
			return err
		}
	}
	return nil
}

func (p *pod) get(action *corev1.HTTPGetAction) (string, error) {
	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(fmt.Sprint("http://", netip.AddrPortFrom(p.addr, containerPort(p.Spec, action.Port, "TCP")), action.Path))
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s%s: %s: %s", p.Name, action.Path, resp.Status, body)
	}
	return string(body), err
}
