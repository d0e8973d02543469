package deploy

import (
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// dnsLag is how long the simulated DNS takes to notice that a pod was created or deleted. Until then, as in Kubernetes, a new pod's name
// is unknown or resolves to the pod that it replaced.
const dnsLag = 2 * time.Second

// services simulates the cluster's DNS and, for TCP, kube-proxy.
type services struct {
	*network

	mu     sync.Mutex
	byName map[string]*corev1.Service
	pods   map[*pod]lifetime
}

type lifetime struct{ created, deleted time.Time }

func newServices(n *network) *services {
	s := &services{network: n, byName: map[string]*corev1.Service{}, pods: map[*pod]lifetime{}}
	n.serveDNS(s.lookup)
	return s
}

func (s *services) add(p *pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pods[p] = lifetime{created: time.Now()}
}

func (s *services) remove(p *pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pods[p] = lifetime{s.pods[p].created, time.Now()}
}

// create adds a Service, unless it already exists.
func (s *services) create(service *corev1.Service) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName[service.Name] != nil {
		return
	}
	s.byName[service.Name] = service
	if service.Spec.ClusterIP == corev1.ClusterIPNone {
		return
	}
	addr := s.addAddress()
	service.Spec.ClusterIP = addr.String()
	for _, port := range service.Spec.Ports {
		if port.Protocol != corev1.ProtocolTCP {
			continue
		}
		listener, err := net.Listen("tcp", netip.AddrPortFrom(addr, uint16(port.Port)).String())
		check(s.t, err)
		s.t.Cleanup(func() { listener.Close() })
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go s.forward(conn, service, port)
			}
		}()
	}
}

// endpoints returns the pods that a Service selects, among those that existed at the given time.
func (s *services) endpoints(service *corev1.Service, at time.Time) []*pod {
	s.mu.Lock()
	pods := maps.Clone(s.pods)
	s.mu.Unlock()
	maps.DeleteFunc(pods, func(p *pod, life lifetime) bool {
		exists := life.created.Before(at) && (life.deleted.IsZero() || life.deleted.After(at))
		return !exists || !serves(service, p.Labels) || (!service.Spec.PublishNotReadyAddresses && p.ready() != nil)
	})
	return slices.Collect(maps.Keys(pods))
}

func (s *services) forward(client net.Conn, service *corev1.Service, port corev1.ServicePort) {
	defer client.Close()
	pods := s.endpoints(service, time.Now())
	if len(pods) == 0 {
		return
	}
	p := pods[rand.N(len(pods))]
	server, err := net.Dial("tcp", netip.AddrPortFrom(p.addr, containerPort(p.Spec, port.TargetPort, port.Protocol)).String())
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	_, _ = io.Copy(client, server)
}

func (s *services) lookup(name string) (addrs []netip.Addr) {
	local, ok := strings.CutSuffix(name, "."+serviceDomain)
	s.mu.Lock()
	service := s.byName[local[strings.LastIndex(local, ".")+1:]]
	s.mu.Unlock()
	switch {
	case !ok || service == nil:
	case service.Spec.ClusterIP == corev1.ClusterIPNone:
		for _, p := range s.endpoints(service, time.Now().Add(-dnsLag)) {
			if local == service.Name || name == p.fqdn() {
				addrs = append(addrs, p.addr)
			}
		}
	case local == service.Name:
		addrs = append(addrs, netip.MustParseAddr(service.Spec.ClusterIP))
	}
	return addrs
}
