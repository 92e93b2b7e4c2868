package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"time"
)

// file is a file in memory, or a directory if its name ends in a slash.
type file struct {
	name  string
	mode  int64
	owner int // user and group
	data  []byte
}

func (t *target) archive() (file, error) {
	files := []file{
		{name: "viewline", mode: 0o755, data: t.binary},
		{name: "LICENSE", mode: 0o644, data: t.license},
		{name: noticesName, mode: 0o644, data: t.notices},
	}
	if t.os == "linux" {
		units, err := systemdUnits()
		if err != nil {
			return file{}, err
		}
		files = append(files, units...)
	}
	for i := range files {
		files[i].name = t.name() + "/" + files[i].name
	}
	data, err := tarOf(files, t.time)
	if err != nil {
		return file{}, err
	}
	data, err = compress(data)
	return file{name: t.name() + ".tar.gz", data: data}, err
}

func systemdUnits() (units []file, err error) {
	for _, name := range []string{"contrib/systemd/viewline.service", "contrib/systemd/viewline@.service"} {
		data, err := os.ReadFile(checkout + "/" + name)
		if err != nil {
			return nil, err
		}
		units = append(units, file{name: name, mode: 0o644, data: data})
	}
	return units, nil
}

func tarOf(files []file, modified time.Time) ([]byte, error) {
	var buffer bytes.Buffer
	w := tar.NewWriter(&buffer)
	for _, f := range files {
		if err := w.WriteHeader(&tar.Header{
			Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.data)), ModTime: modified,
		}); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return buffer.Bytes(), err
}

func compress(data []byte) ([]byte, error) {
	var buffer bytes.Buffer
	w := gzip.NewWriter(&buffer)
	_, err := w.Write(data)
	err = errors.Join(err, w.Close())
	return buffer.Bytes(), err
}
