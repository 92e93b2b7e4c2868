package filestore

// Faulty is an FS in which a test can fail any operation. To simulate a crash, fail an operation and all later ones,
// and then call Memory.Crash.
type Faulty struct {
	FS FS
	// Before is called before each operation: "create", "write", "sync", "close", "open", "read", "rename" (with the new
	// name), "link", "remove", "list" or "syncdir". If it returns an error, the operation fails without effect.
	Before func(op, name string) error
}

func (f Faulty) do(op, name string, operation func() error) error {
	if err := f.Before(op, name); err != nil {
		return err
	}
	return operation()
}

// Create implements FS.
func (f Faulty) Create(name string) (WritableFile, error) {
	if err := f.Before("create", name); err != nil {
		return nil, err
	}
	file, err := f.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return faultyWriter{file, f, name}, nil
}

// Open implements FS.
func (f Faulty) Open(name string) (ReadableFile, error) {
	if err := f.Before("open", name); err != nil {
		return nil, err
	}
	file, err := f.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return faultyReader{file, f, name}, nil
}

// Rename implements FS.
func (f Faulty) Rename(from, to string) error {
	return f.do("rename", to, func() error { return f.FS.Rename(from, to) })
}

// Remove implements FS.
func (f Faulty) Remove(name string) error {
	return f.do("remove", name, func() error { return f.FS.Remove(name) })
}

// Link implements FS.
func (f Faulty) Link(path, name string) error {
	return f.do("link", name, func() error { return f.FS.Link(path, name) })
}

// LinkTo implements FS.
func (f Faulty) LinkTo(name, path string) error {
	return f.do("link", name, func() error { return f.FS.LinkTo(name, path) })
}

// List implements FS.
func (f Faulty) List() ([]string, error) {
	if err := f.Before("list", ""); err != nil {
		return nil, err
	}
	return f.FS.List()
}

// Sync implements FS.
func (f Faulty) Sync() error { return f.do("syncdir", "", f.FS.Sync) }

type faultyWriter struct {
	file WritableFile
	fs   Faulty
	name string
}

func (w faultyWriter) Write(data []byte) (int, error) {
	if err := w.fs.Before("write", w.name); err != nil {
		return 0, err
	}
	return w.file.Write(data)
}

func (w faultyWriter) Sync() error { return w.fs.do("sync", w.name, w.file.Sync) }

// Close frees the descriptor even if it fails, as close(2) does.
func (w faultyWriter) Close() error {
	err := w.file.Close()
	return w.fs.do("close", w.name, func() error { return err })
}

type faultyReader struct {
	ReadableFile
	fs   Faulty
	name string
}

func (r faultyReader) ReadAt(data []byte, offset int64) (int, error) {
	if err := r.fs.Before("read", r.name); err != nil {
		return 0, err
	}
	return r.ReadableFile.ReadAt(data, offset)
}
