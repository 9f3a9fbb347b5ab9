package frameworks

import (
	"log"
	"strings"

	jwtware "github.com/gofiber/contrib/jwt"
	"github.com/gofiber/fiber/v2"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
)

// Fiber is a service with fiber's JWT middleware. fiber does not use net/http, so it calls package revokdauth.
func Fiber(revoked *client.Client, secret []byte) *fiber.App {
	check := func(c *fiber.Ctx) error {
		after := strings.Clone(c.Get(client.HeaderAfter)) // fiber reuses the memory of headers
		ctx, err := revokdauth.Check(c.UserContext(), revoked, c.Locals("user").(*jwt.Token).Raw, after)
		if err != nil {
			return c.SendStatus(revokdhttp.RefusalOf(err).Status) // 401 or 503
		}
		c.SetUserContext(ctx)
		return c.Next()
	}
	app := fiber.New()
	app.Use(jwtware.New(jwtware.Config{SigningKey: jwtware.SigningKey{JWTAlg: jwtware.HS256, Key: secret}}), check)
	app.Get("/me", func(c *fiber.Ctx) error { return c.SendString(revokdauth.User(c.UserContext())) })
	app.Post("/logout", func(c *fiber.Ctx) error {
		if _, err := revokdauth.Logout(c.UserContext()); err != nil {
			log.Print(err)
			return c.SendStatus(revokdhttp.RefusalOf(err).Status) // 503 only if a retry may help
		}
		return nil
	})
	return app
}
