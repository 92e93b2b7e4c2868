//go:build e2e && linux

package deployment

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"
)

// labHost is the address at which the pods of lab.sh reach the test.
const labHost = "10.77.0.1"

// backupJob runs the chart's Job against an S3 server in the test.
type backupJob struct {
	*containers
	objects  *s3mem.Backend
	onDelete atomic.Value // "refuse", "hang" or "allow"
}

func TestBackupJob(t *testing.T) {
	j := &backupJob{containers: newContainers(t, kubernetes, *current), objects: s3mem.New()}
	j.diagnosis = kubernetesDiagnosis
	secure, plain := j.serveBucket()
	var files []string
	j.step("install", func() { j.install(secure) })
	j.step("a private CA", func() {
		j.runJob("first", "Complete", "0")
		files = j.runJob("second", "Complete", "0")
	})
	j.step("prune is refused", func() {
		j.onDelete.Store("refuse")
		for _, name := range []string{"refused", "refused-again"} {
			files = j.requireOneNew(files[1:], j.runJob(name, "Failed", "5"))
		}
	})
	j.step("plaintext", func() {
		j.onDelete.Store("allow")
		j.run("configure --set-literal 'backup.location=%s' --set 'backup.extraArgs={--insecure}'", plain)
		files = j.requireOneNew(files[1:], j.runJob("plain", "Complete", "0"))
	})
	j.step("prune is evicted", func() {
		j.onDelete.Store("hang")
		j.run("kubectl create job evicted --from cronjob/viewline-backup")
		j.await("retrying", "kubectl logs job/evicted -c prune")
		j.run("kubectl delete pods -l job-name=evicted")
		j.onDelete.Store("allow")
		files = j.requireOneNew(files[1:], j.awaitJob("evicted", "Complete", "0"))
		require.Contains(j, j.run("kubectl logs job/evicted -c backup"), "making no new backup")
	})
	j.step("prune finds damage", func() {
		_, err := j.objects.DeleteObject("backups", files[1])
		require.NoError(j, err)
		j.requireOneNew(files, j.runJob("damaged", "Failed", "8"))
	})
	j.step("restore", func() {
		j.follow("Uninstall")
		for i, location := range []string{secure, plain} {
			j.run(`helm install restored-%d contrib/helm/viewline -f settings.yaml --wait --wait-for-jobs \
				--set 'image=viewline:%s,bootstrap=false,backup.extraArgs={--insecure}' \
				--set-literal 'restore.location=%s'`, i, j.versionOf(*current), location)
		}
	})
}

// serveBucket returns two locations of one bucket.
func (j *backupJob) serveBucket() (secure, plain string) {
	require.NoError(j, j.objects.CreateBucket("backups"))
	j.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -addext subjectAltName=IP:%s -keyout key -out ca.crt",
		labHost)
	certificate, err := tls.LoadX509KeyPair(j.directory+"/ca.crt", j.directory+"/key")
	require.NoError(j, err)
	store := gofakes3.New(j.objects).Server()
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodDelete && j.onDelete.Load() == "refuse":
			w.WriteHeader(http.StatusForbidden)
		case r.Method == http.MethodDelete && j.onDelete.Load() == "hang":
			<-r.Context().Done()
		default:
			store.ServeHTTP(w, r)
		}
	})
	serve := func(start func(*httptest.Server)) string {
		listener, err := net.Listen("tcp", labHost+":0")
		require.NoError(j, err)
		server := &httptest.Server{
			Listener: listener, Config: &http.Server{Handler: handler},
			TLS: &tls.Config{Certificates: []tls.Certificate{certificate}},
		}
		start(server)
		j.Cleanup(server.Close)
		return "s3://backups?region=test&endpoint=" + server.URL
	}
	return serve((*httptest.Server).StartTLS), serve((*httptest.Server).Start)
}

func (j *backupJob) install(location string) {
	settings := fmt.Sprintf(`{backend: %s, antiAffinity: false, resources: {requests: {cpu: 200m}},
		electionTimeout: 2s, gateway: {replicas: 0},
		backup: {schedule: "0 0 29 2 *", keepFull: 2, envSecret: s3, caSecret: s3-ca, location: %q}}`,
		*backend, location)
	j.run(`echo '%s' >settings.yaml
		kubectl create secret generic s3 --from-literal=AWS_{ACCESS_KEY_ID,SECRET_ACCESS_KEY}=test
		kubectl create secret generic s3-ca --from-file ca.crt`, strings.Join(strings.Fields(settings), " "))
	j.follow("Install")
	j.awaitRedundancy()
	j.run(`vl put a 1; vl user add backup read:
		vl user token backup | kubectl create secret generic viewline-backup --from-file=token=/dev/stdin`)
}

func (j *backupJob) runJob(name, condition, pruneCodes string) []string {
	j.run("kubectl create job %s --from cronjob/viewline-backup", name)
	return j.awaitJob(name, condition, pruneCodes)
}

// awaitJob checks the exit codes of prune in all pods of a Job. It returns a file of each backup.
func (j *backupJob) awaitJob(name, condition, pruneCodes string) (files []string) {
	j.run("kubectl wait job/%s --timeout 5m --for condition=%s", name, condition)
	codes := j.run("kubectl get pods -l job-name=%s -o jsonpath={..containerStatuses..exitCode}", name)
	require.Equal(j, pruneCodes, codes)
	object, err := j.objects.GetObject("backups", "manifest.json", nil)
	require.NoError(j, err)
	defer object.Contents.Close()
	var manifest struct {
		Backups []struct{ Files []struct{ Name string } }
	}
	require.NoError(j, json.NewDecoder(object.Contents).Decode(&manifest))
	for _, b := range manifest.Backups {
		files = append(files, b.Files[0].Name)
	}
	return files
}

func (j *backupJob) requireOneNew(kept, found []string) []string {
	require.Equal(j, kept, found[:len(found)-1])
	return found
}
