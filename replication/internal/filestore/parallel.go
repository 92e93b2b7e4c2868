package filestore

import (
	"cmp"
	"sync"
)

// SHA-256 can take half of the time of a start, so large files are verified concurrently.
const (
	largeFileBytes = 4 << 20
	verifiersMax   = 4
)

// verifyAllAtStart returns the error of the first file that has one.
func (s *Store) verifyAllAtStart(files []File) error {
	errs := make([]error, len(files))
	slots := make(chan struct{}, verifiersMax)
	var running sync.WaitGroup
	for i, file := range files {
		if file.Size >= largeFileBytes {
			slots <- struct{}{}
			running.Go(func() {
				errs[i] = s.verifyAtStart(file)
				<-slots
			})
		} else if errs[i] = s.verifyAtStart(file); errs[i] != nil {
			break
		}
	}
	running.Wait()
	return cmp.Or(errs...)
}
