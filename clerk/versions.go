package clerk

import "github.com/viewline/viewline/internal/callopt"

// reportVersions implements callopt.WithVersions for keys that have been read.
func (t *Txn) reportVersions(oids []string, versions []callopt.Version) {
	for i := range versions {
		read, _ := t.reads.get(oids[i])
		versions[i] = callopt.Version{At: read.entry.Version, Expires: read.expires}
		if !read.present { // all absent keys have the same fingerprint, so the shard must compare the versions
			read.entry.Printed = false
			t.reads.set(oids[i], read)
		}
	}
}
