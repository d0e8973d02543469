package deploy

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const apiAudience = "https://kubernetes.default.svc.cluster.local"

// apiServer fakes the part of the Kubernetes API that nodes use: TokenReview, and reading and patching ConfigMaps. The test fails if a
// node makes a request that the Helm chart's RBAC rules do not allow.
type apiServer struct {
	t *testing.T

	mu         sync.Mutex
	release    manifest
	configMaps map[string]map[string]string
	tokens     map[string]boundToken
}

// boundToken is a service account token that is valid while its pod exists.
type boundToken struct {
	account, pod, audience string
	expires                time.Time
}

func (b boundToken) username() string { return "system:serviceaccount:" + namespace + ":" + b.account }

// apply stores the objects of a Helm release in the fake API server. Like Helm, it keeps the ConfigMap keys that the chart does not set.
func (s *apiServer) apply(release manifest) {
	for _, object := range all[*corev1.ConfigMap](release) {
		s.updateConfigMap(object.Name, object.Data)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release = release
}

func (s *apiServer) updateConfigMap(name string, data map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.configMaps[name] == nil {
		s.configMaps[name] = map[string]string{}
	}
	maps.Copy(s.configMaps[name], data)
}

func (s *apiServer) configMap(name string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.configMaps[name])
}

// issue returns a service account token for a pod. The token is a JWT with a random signature, which is enough because this fake server
// verifies tokens by looking them up.
func (s *apiServer) issue(account, pod string, request *corev1.ServiceAccountTokenProjection) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if named[*corev1.ServiceAccount](s.release, account) == nil {
		s.t.Fatalf("there is no service account %q", account)
	}
	now, ttl := time.Now(), time.Duration(*request.ExpirationSeconds)*time.Second
	bound := boundToken{account, pod, cmp.Or(request.Audience, apiAudience), now.Add(ttl)}
	claims, err := json.Marshal(map[string]any{
		"iss": apiAudience, "sub": bound.username(), "aud": []string{bound.audience},
		"iat": now.Unix(), "nbf": now.Unix(), "exp": bound.expires.Unix(),
	})
	check(s.t, err)
	encode := base64.RawURLEncoding.EncodeToString
	token := encode([]byte(`{"alg":"RS256"}`)) + "." + encode(claims) + "." + encode([]byte(rand.Text()))
	s.tokens[token] = bound
	return token
}

func (s *apiServer) invalidateTokens(pod string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.tokens, func(_ string, bound boundToken) bool { return bound.pod == pod })
}

func (s *apiServer) authenticate(token string, audiences ...string) (boundToken, bool) {
	if len(audiences) == 0 {
		audiences = []string{apiAudience}
	}
	bound, ok := s.tokens[token]
	return bound, ok && time.Now().Before(bound.expires) && slices.Contains(audiences, bound.audience)
}

func (s *apiServer) handler() http.Handler {
	const configMap = "/api/v1/namespaces/{namespace}/configmaps/{name}"
	mux := http.NewServeMux()
	mux.Handle("POST /apis/authentication.k8s.io/v1/tokenreviews", s.route("create", authv1.GroupName, "tokenreviews", s.review))
	mux.Handle("GET "+configMap, s.route("get", "", "configmaps", s.getConfigMap))
	mux.Handle("PATCH "+configMap, s.route("patch", "", "configmaps", s.patchConfigMap))
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.t.Errorf("unexpected request to the API server: %s %s", r.Method, r.URL)
		http.NotFound(w, r)
	})
	return mux
}

func (s *apiServer) route(verb, group, resource string, serve func(*http.Request) (int, any)) http.HandlerFunc {
	answer := func(r *http.Request) (int, any) {
		s.mu.Lock()
		defer s.mu.Unlock()
		caller, ok := s.authenticate(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		if !ok {
			return failure(http.StatusUnauthorized, "Unauthorized")
		}
		if !allowed(s.release, caller.account, access{verb, group, resource, r.PathValue("namespace"), r.PathValue("name")}) {
			message := fmt.Sprintf("%s cannot %s %s", caller.username(), verb, r.URL.Path)
			s.t.Error(message)
			return failure(http.StatusForbidden, message)
		}
		return serve(r)
	}
	return func(w http.ResponseWriter, r *http.Request) {
		status, body := answer(r)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // The error is ignored, because the test may have stopped the pod that sent the request.
	}
}

func failure(code int, message string) (int, any) {
	return code, metav1.Status{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusFailure, Code: int32(code), Message: message,
	}
}

func (s *apiServer) review(r *http.Request) (int, any) {
	var review authv1.TokenReview
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		return failure(http.StatusBadRequest, err.Error())
	}
	review.Status = authv1.TokenReviewStatus{Error: "invalid bearer token"}
	if bound, ok := s.authenticate(review.Spec.Token, review.Spec.Audiences...); ok {
		review.Status = authv1.TokenReviewStatus{Authenticated: true, Audiences: []string{bound.audience}, User: authv1.UserInfo{
			Username: bound.username(),
			Extra:    map[string]authv1.ExtraValue{"authentication.kubernetes.io/pod-name": {bound.pod}},
		}}
	}
	return http.StatusCreated, review
}

func (s *apiServer) getConfigMap(r *http.Request) (int, any) {
	data, ok := s.configMaps[r.PathValue("name")]
	if !ok {
		return failure(http.StatusNotFound, "no such ConfigMap")
	}
	return http.StatusOK, corev1.ConfigMap{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: metav1.ObjectMeta{Name: r.PathValue("name"), Namespace: namespace},
		Data:       maps.Clone(data),
	}
}

func (s *apiServer) patchConfigMap(r *http.Request) (int, any) {
	if r.Header.Get("Content-Type") != "application/merge-patch+json" {
		return failure(http.StatusUnsupportedMediaType, "not a merge patch")
	}
	var patch corev1.ConfigMap
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		return failure(http.StatusBadRequest, err.Error())
	}
	if data, ok := s.configMaps[r.PathValue("name")]; ok {
		maps.Copy(data, patch.Data)
	}
	return s.getConfigMap(r)
}
