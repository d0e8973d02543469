// Package vaulttest is a fake Vault server with a transit engine at transit/ and a KV engine of version 2 at kv/.
package vaulttest

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
)

const token = "hvs.test"

type object = map[string]any

// Server listens on loopback until Close.
type Server struct {
	*httptest.Server

	mu         sync.Mutex
	secrets    map[string]map[string]string
	plaintexts map[[2]string]string // by key and ciphertext
	failures   map[string]int
	requests   int
}

// New starts a server. Every transit key exists.
func New() *Server {
	s := &Server{secrets: map[string]map[string]string{}, plaintexts: map[[2]string]string{}, failures: map[string]int{}}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, body := s.answer(r)
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body)
	}))
	return s
}

// Configure sets the Vault environment variables for this server, and clears those that a developer may have set for a real one.
func (s *Server) Configure(setenv func(name, value string)) {
	for _, name := range []string{"VAULT_TOKEN_FILE", "VAULT_KUBERNETES_ROLE", "VAULT_NAMESPACE", "VAULT_CACERT"} {
		setenv(name, "")
	}
	setenv("VAULT_ADDR", s.URL)
	setenv("VAULT_TOKEN", token)
}

// Put writes the secret at an API path such as kv/data/crm. nil deletes it.
func (s *Server) Put(path string, values map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.secrets[path] = values
}

// Fail makes requests whose path has the prefix fail with status. Status 0 restores normal responses.
func (s *Server) Fail(prefix string, status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures[prefix] = status
}

// Requests returns the number of requests so far.
func (s *Server) Requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

func failure(status int, messages ...string) (int, object) {
	return status, object{"errors": append([]string{}, messages...)}
}

func (s *Server) answer(r *http.Request) (int, object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	at := strings.TrimPrefix(r.URL.Path, "/v1/")
	for prefix, status := range s.failures {
		if status != 0 && strings.HasPrefix(at, prefix) {
			return failure(status, http.StatusText(status))
		}
	}
	if r.Header.Get("X-Vault-Token") != token {
		return failure(http.StatusForbidden, "permission denied")
	}
	if at == "auth/token/lookup-self" {
		return http.StatusOK, object{"data": object{"ttl": 0, "renewable": false}}
	}
	if r.Method == http.MethodPost {
		return s.transit(at, r)
	}
	values, known := s.secrets[at]
	body := object{"data": object{"data": values, "metadata": object{"version": 1}}}
	switch {
	case !known:
		return failure(http.StatusNotFound)
	case values == nil: // a deleted version keeps its metadata
		return http.StatusNotFound, body
	}
	return http.StatusOK, body
}

func (s *Server) transit(at string, r *http.Request) (int, object) {
	var in map[string]string
	if json.NewDecoder(r.Body).Decode(&in) != nil {
		return failure(http.StatusBadRequest, "failed to parse JSON input")
	}
	switch operation, key := path.Split(at); operation {
	case "transit/encrypt/":
		ciphertext := "vault:v1:" + rand.Text()
		s.plaintexts[[2]string{key, ciphertext}] = in["plaintext"]
		return http.StatusOK, object{"data": object{"ciphertext": ciphertext}}
	case "transit/decrypt/":
		if plaintext, ok := s.plaintexts[[2]string{key, in["ciphertext"]}]; ok {
			return http.StatusOK, object{"data": object{"plaintext": plaintext}}
		}
		return failure(http.StatusBadRequest, "cipher: message authentication failed")
	}
	return failure(http.StatusNotFound, "no handler for route")
}
