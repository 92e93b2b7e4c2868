package features

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"time"

	"github.com/viewline/viewline/internal/base/sys/proc"
)

// PythonScript is the path of the script for the rows of the Python client in a build. The client lies beside it.
const PythonScript = "python/bench-features.py"

type object = map[string]any

// send calls the gateway, and returns the body of its response.
func (s *system) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+s.access.Gateway+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if s.token != "" {
		request.Header.Set("Authorization", "Bearer "+s.token)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	body, err = io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return body, errors.Join(err, response.Body.Close())
}

func (s *system) post(ctx context.Context, path string, request object) ([]byte, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	return s.send(ctx, http.MethodPost, path, body)
}

func httpGet(ctx context.Context, s *system) error {
	_, err := s.send(ctx, http.MethodGet, "/v1/keys/"+s.anyKey(), nil)
	return err
}

func httpPut(ctx context.Context, s *system) error {
	_, err := s.send(ctx, http.MethodPut, "/v1/keys/"+s.anyKey(), s.data.value(0))
	return err
}

func httpScan(ctx context.Context, s *system) error {
	body, err := s.post(ctx, "/v1/read", object{"ranges": []object{{"prefix": prefix, "limit": s.Size}}})
	if err != nil {
		return err
	}
	return s.expectAll(bytes.Count(body, []byte(`"key"`)))
}

// httpTxn reads and writes all keys.
func httpTxn(ctx context.Context, s *system) error {
	var reads []string
	var writes []object
	for i := range s.Size {
		reads = append(reads, s.data.key(i))
		writes = append(writes, object{"op": "put", "key": s.data.key(i), "value": string(s.data.value(i))})
	}
	body, err := s.post(ctx, "/v1/read", object{"keys": reads})
	if err != nil {
		return err
	}
	var read struct{ Seen string }
	if err := json.Unmarshal(body, &read); err != nil {
		return err
	}
	_, err = s.post(ctx, "/v1/commit", object{"seen": []string{read.Seen}, "writes": writes})
	return err
}

// python lets PythonScript run the row. For each line of input, that makes one call and prints its nanoseconds.
// It exits with the worker.
func python(_ context.Context, s *system) (operation, error) {
	script := exec.Command("python3", "-B", s.spec.Program(PythonScript),
		s.access.Gateway, s.Row, fmt.Sprint(s.Size), fmt.Sprint(s.spec.Seed))
	script.Stderr = os.Stderr
	process, err := proc.Start(script, proc.Options{Pipes: true})
	if err != nil {
		return nil, err
	}
	s.probe = func(context.Context) (elapsed time.Duration, err error) {
		if _, err = fmt.Fprintln(process.Stdin); err == nil {
			_, err = fmt.Fscan(process.Stdout, &elapsed)
		}
		return elapsed, err
	}
	return nil, nil
}
