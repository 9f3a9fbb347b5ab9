package frameworks

import (
	"net/http"
	"time"

	ginjwt "github.com/appleboy/gin-jwt/v2"
	"github.com/gin-gonic/gin"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdhttp"
)

// GinJWT is a service with appleboy/gin-jwt. It also has POST /refresh.
func GinJWT(revoked *client.Client, secret []byte) (http.Handler, error) {
	// An expired token is not renewed, even within MaxRefresh, because revokd may have evicted its revocation. So
	// Timeout is as long as a user may stay away, and clients renew before it ends. Timeout and MaxRefresh both count
	// from the last login or renewal. A stolen token works that long too, until it is revoked.
	const away = 24 * time.Hour
	auth, err := ginjwt.New(&ginjwt.GinJWTMiddleware{Key: secret, Timeout: away, MaxRefresh: away})
	if err != nil {
		return nil, err
	}
	check := func(c *gin.Context) {
		// ginjwt.GetToken is empty with a public key or a KeyFunc, and before RefreshHandler.
		var raw string
		if t, err := auth.ParseToken(c); err == nil { // not for an expired token
			raw = t.Raw
		}
		checked, ok := revokdhttp.Check(c.Writer, c.Request, revoked, raw)
		if !ok {
			c.Abort()
		}
		c.Request = checked
	}
	r := gin.New()
	r.POST("/refresh", check, auth.RefreshHandler) // without the check, a revoked token could be renewed
	r.Use(auth.MiddlewareFunc(), check)
	r.GET("/me", gin.WrapF(me))
	r.POST("/logout", gin.WrapF(logout))
	return r, nil
}
