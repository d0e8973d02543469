package profile

import "path/filepath"

const maxNodeCache = 4 << 20

// NodeCache is the file in which `connect` keeps the nodes of one gateway between runs.
type NodeCache struct {
	profile Profile
	name    string
}

// NodeCache returns the cache for the gateway at origin.
func (p Profile) NodeCache(origin string) NodeCache {
	return NodeCache{p, filepath.Join("nodes", fileStem(origin)+".json")}
}

// Load returns the file's content. It refuses a file that other users can write, because tokens are sent to the addresses in it.
func (c NodeCache) Load() ([]byte, error) {
	return readFile(filepath.Join(c.profile.dir, c.name), maxNodeCache, ownerWritesOnly)
}

// Save replaces the file atomically.
func (c NodeCache) Save(content []byte) error { return c.profile.write(c.name, content) }
