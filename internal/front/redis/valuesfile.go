package redis

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/revokd/revokd/internal/atomicfile"
)

// valuesFile keeps the values of keys. Prefixes and values can contain the name of a user, so the file is encrypted.
type valuesFile struct {
	path   string // empty: there is no file
	secret [32]byte
}

// sealedValues is the content of the file. Earlier releases have written the list itself.
type sealedValues struct {
	Sealed []byte `json:"sealed"` // a JSON list of lessons, the latest at the end, in AES-256-GCM with the nonce in front
}

func (f *valuesFile) aead() cipher.AEAD {
	block, _ := aes.NewCipher(f.secret[:]) // errors are impossible: the key has the right length, and the cipher is AES
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

func (f *valuesFile) write(w *written) error {
	if f.path == "" {
		return nil
	}
	list := make([]lesson, 0, len(w.by))
	for prefix, value := range w.by {
		if prefix != w.latest {
			list = append(list, lesson{[]byte(prefix), []byte(value)})
		}
	}
	text, err := json.Marshal(append(list, lesson{[]byte(w.latest), []byte(w.last)}))
	if err != nil {
		return err
	}
	b, err := json.Marshal(sealedValues{f.aead().Seal(nil, nil, text, nil)})
	if err != nil {
		return err
	}
	return atomicfile.Write(f.path, b)
}

// read returns the content of the file, which need not exist. plain reports that it is not encrypted.
func (f *valuesFile) read() (list []lesson, plain bool, err error) {
	if f.path == "" {
		return nil, false, nil
	}
	b, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err == nil && json.Unmarshal(b, &list) == nil {
		return list, true, nil
	}
	var file sealedValues
	if err == nil {
		err = json.Unmarshal(b, &file)
	}
	if err == nil {
		b, err = f.aead().Open(nil, nil, file.Sealed, nil)
	}
	if err == nil {
		err = json.Unmarshal(b, &list)
	}
	if err != nil {
		return nil, false, fmt.Errorf("the values of keys: %w", err)
	}
	return list, false, nil
}
