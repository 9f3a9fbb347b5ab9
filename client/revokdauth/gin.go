package revokdauth

import (
	"context"
	"net/http"
	"reflect"
)

// ginContextKey is gin.ContextKey, under which a *gin.Context returns itself.
const ginContextKey = "_gin-gonic/gin/contextkey"

// behindGin returns c.Request.Context() if ctx is a *gin.Context c or derived from one, and otherwise an empty context.
// c compiles as a context, but by default hides the values of its request. Reflection keeps gin out of the dependencies
// of every service.
func behindGin(ctx context.Context) context.Context {
	if c := reflect.Indirect(reflect.ValueOf(ctx.Value(ginContextKey))); c.Kind() == reflect.Struct {
		if field := c.FieldByName("Request"); field.IsValid() {
			if r, _ := reflect.TypeAssert[*http.Request](field); r != nil {
				return r.Context()
			}
		}
	}
	return context.Background()
}
