package frameworks

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

// Gin is a gin service in which revokd verifies the tokens.
func Gin(revoked *client.Client, secret []byte) (http.Handler, error) {
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
	if err != nil {
		return nil, err
	}
	r := gin.New()
	r.Use(func(c *gin.Context) {
		protect(http.HandlerFunc(func(_ http.ResponseWriter, checked *http.Request) {
			c.Request = checked
			c.Next()
		})).ServeHTTP(c.Writer, c.Request)
		c.Abort() // the handlers have run, or must not run
	})
	r.GET("/me", gin.WrapF(me))
	r.POST("/logout", gin.WrapF(logout))
	return r, nil
}
