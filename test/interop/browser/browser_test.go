//go:build long

package browser_test

import (
	"bytes"
	"context"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// browser is a tab of Chromium.
type browser struct {
	*testing.T
	ctx   context.Context
	shots string // the directory for screenshots; if empty, none are taken
}

// newBrowser starts Chromium. It resolves no names, so it reaches only loopback.
func newBrowser(t *testing.T) *browser {
	t.Helper()
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath("chromium"), chromedp.NoSandbox, chromedp.IgnoreCertErrors,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"),
		chromedp.StartTimeout(programs.Patience))
	process, stop := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(stop)
	ctx, end := chromedp.NewContext(process)
	t.Cleanup(end)
	if err := chromedp.Do(ctx); err != nil { // the browser lives as long as this context, not as the first action
		t.Fatal(err)
	}

	b := &browser{T: t, ctx: ctx, shots: os.Getenv("REVOKD_SHOTS")}
	b.size(1000, 800)
	return b
}

// in returns the same tab for a subtest.
func (b *browser) in(t *testing.T) *browser { return &browser{T: t, ctx: b.ctx, shots: b.shots} }

// drive runs an action with a timeout.
func drive[T any](b *browser, a chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, programs.Patience)
	defer cancel()
	return chromedp.Run(ctx, a)
}

// do runs actions that have to succeed.
func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	if _, err := drive(b, chromedp.Steps(steps...)); err != nil {
		b.Fatalf("%v; the page:\n%s", err, b.text())
	}
}

// value evaluates an expression in the page.
func value[T any](b *browser, js string) T {
	b.Helper()
	v, err := drive(b, chromedp.Evaluate[T](js, chromedp.EvalAwaitPromise))
	if err != nil {
		b.Fatalf("evaluating %s: %v", js, err)
	}
	return v
}

// text returns the visible text of the page. It is empty during a navigation.
func (b *browser) text() string {
	text, _ := drive(b, chromedp.Evaluate[string](`document.body ? document.body.innerText : ""`))
	return text
}

// says waits until the page says all of the texts.
func (b *browser) says(texts ...string) {
	b.Helper()
	err := wait.Poll(programs.Patience, 50*time.Millisecond, func() error {
		page := b.text()
		missing := slices.DeleteFunc(slices.Clone(texts), func(s string) bool { return strings.Contains(page, s) })
		if len(missing) > 0 {
			return fmt.Errorf("the page never says %q:\n%s", missing, page)
		}
		return nil
	})
	if err != nil {
		b.Fatal(err)
	}
}

// lacks checks that the page says none of the texts.
func (b *browser) lacks(texts ...string) {
	b.Helper()
	page := b.text()
	for _, text := range texts {
		if strings.Contains(page, text) {
			b.Errorf("the page says %q, want it left out:\n%s", text, page)
		}
	}
}

func (b *browser) open(url string) { b.Helper(); b.do(chromedp.Navigate(url)) }

// fill types into the field with an id.
func (b *browser) fill(id, text string) {
	b.Helper()
	b.do(chromedp.SetValue(chromedp.CSS("#"+id), text))
}

// press presses a button and waits for the page that follows.
func (b *browser) press(text string) {
	b.Helper()
	b.submit(text, chromedp.Click(fmt.Sprintf(`//button[normalize-space()=%q]`, text)))
}

// submit presses a button by an action, and waits until the page that follows has loaded.
func (b *browser) submit(button string, a chromedp.Action[chromedp.Void]) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, programs.Patience)
	defer cancel()
	if _, err := chromedp.RunResponse(ctx, a); err != nil {
		b.Fatalf("the button %q: %v; the page:\n%s", button, err, b.text())
	}
}

// keys types as a person does, into whatever has the focus.
func (b *browser) keys(text string) { b.Helper(); b.do(chromedp.KeyEvent(text)) }

// tab moves to a button with the Tab key, and presses it with Enter.
func (b *browser) tab(button string) {
	b.Helper()
	for range 40 {
		b.keys(kb.Tab)
		if value[string](b, `document.activeElement.innerText || ""`) == button {
			b.submit(button, chromedp.KeyEvent(kb.Enter))
			return
		}
	}
	b.Fatalf("the tabulator key does not lead to %q:\n%s", button, b.text())
}

func (b *browser) size(width, height int64) {
	b.Helper()
	b.do(chromedp.EmulateViewport(width, height))
}

// dark switches between the dark and the light look.
func (b *browser) dark(on bool) {
	b.Helper()
	feature := &emulation.MediaFeature{Name: "prefers-color-scheme", Value: "light"}
	if on {
		feature.Value = "dark"
	}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{feature}}); err != nil {
		b.Fatal(err)
	}
}

// scripts allows or forbids the scripts of pages.
func (b *browser) scripts(on bool) {
	b.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !on}); err != nil {
		b.Fatal(err)
	}
}

// shot saves a screenshot of the whole page, if REVOKD_SHOTS names a directory.
func (b *browser) shot(name string) {
	b.Helper()
	if b.shots == "" {
		return
	}

	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Run(ctx, chromedp.Evaluate[bool](`document.activeElement?.blur(), true`))
		return err
	}))
	shot, err := drive(b, chromedp.FullScreenshot(100))
	if err == nil {
		shot, err = reduceColours(shot)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(b.shots, name+".png"), shot, 0o644)
	}
	if err != nil {
		b.Fatal(err)
	}
}

// reduceColours encodes a picture with at most 256 colours. Pages have few, apart from the edges of letters.
func reduceColours(shot []byte) ([]byte, error) {
	full, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		return nil, err
	}

	counts := map[color.RGBA]int{}
	size := full.Bounds()
	for y := size.Min.Y; y < size.Max.Y; y++ {
		for x := size.Min.X; x < size.Max.X; x++ {
			counts[color.RGBAModel.Convert(full.At(x, y)).(color.RGBA)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(counts), func(a, b color.RGBA) int { return counts[b] - counts[a] })
	var palette color.Palette
	for _, c := range colours[:min(256, len(colours))] {
		palette = append(palette, c)
	}

	few := image.NewPaletted(size, palette)
	draw.Draw(few, size, full, size.Min, draw.Src)
	var b bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&b, few)
	return b.Bytes(), err
}
