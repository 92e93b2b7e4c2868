package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
)

// PathsIn returns the paths of the manifest and of all files of backups in a directory, which may not exist.
func PathsIn(directory string) []string {
	paths := []string{filepath.Join(directory, ManifestFile)}
	entries, _ := os.ReadDir(directory)
	for _, entry := range entries {
		if isPart(entry.Name()) {
			paths = append(paths, filepath.Join(directory, entry.Name()))
		}
	}
	return paths
}

// WriteMetrics atomically replaces a file by metrics about a backup that has just succeeded, for node_exporter's textfile collector.
func WriteMetrics(path string, cluster [16]byte, done *Backup) error {
	text := ""
	for _, metric := range []struct {
		name, help string
		value      int64
	}{
		{"viewline_backup_last_success_timestamp_seconds", "When the last successful backup ended.", time.Now().Unix()},
		{"viewline_backup_last_size_bytes", "The size of the last successful backup.", done.Bytes},
	} {
		text += fmt.Sprintf("# HELP %[1]s %[2]s\n# TYPE %[1]s gauge\n%[1]s{cluster=\"%[3]x\"} %[4]d\n", metric.name, metric.help, cluster, metric.value)
	}
	return fsutil.WriteFile(path, path+temporary, []byte(text), 0o644) // the collector runs as another user
}
