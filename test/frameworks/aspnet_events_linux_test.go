//go:build long

package frameworks_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// eventsStartup gives the example a scheme that ends as JwtBearerHandler does: a result that OnTokenValidated has set
// is returned before the token is saved. The query says what that event does. Any token is taken for verified.
const eventsStartup = `using System.Security.Claims;
using System.Text.Encodings.Web;
using Microsoft.AspNetCore.Authentication;
using Microsoft.Extensions.Options;

[assembly: HostingStartup(typeof(Events))]

sealed class Events : IHostingStartup
{
    public void Configure(IWebHostBuilder builder) => builder.ConfigureServices(services =>
        services.PostConfigure<AuthenticationOptions>(all => all.SchemeMap["Bearer"].HandlerType = typeof(Handler)));

    sealed class Validated(HttpContext context, AuthenticationScheme scheme, AuthenticationSchemeOptions options)
        : ResultContext<AuthenticationSchemeOptions>(context, scheme, options);

    sealed class Handler(IOptionsMonitor<AuthenticationSchemeOptions> options, ILoggerFactory logs, UrlEncoder encoder)
        : AuthenticationHandler<AuthenticationSchemeOptions>(options, logs, encoder)
    {
        protected override Task<AuthenticateResult> HandleAuthenticateAsync()
        {
            var token = Request.Headers.Authorization.ToString().Replace("Bearer ", "");
            var context = new Validated(Context, Scheme, Options) { Principal = new(new ClaimsIdentity("Bearer")) };
            if (Request.Query.ContainsKey("success")) context.Success();

            if (context.Result is null)
            {
                context.Properties.StoreTokens([new() { Name = "access_token", Value = token }]);
                context.Success();
            }
            return Task.FromResult(context.Result!);
        }
    }
}
`

// If OnTokenValidated calls Success, the recipe gets no token. It lets nobody in, and its error names that call.
func TestASPNETNamesSuccessInEvent(t *testing.T) {
	dotnet, err := exec.LookPath("dotnet")
	if err != nil {
		t.Fatalf("%v; .ci/run frameworks installs it", err)
	}
	dir := t.TempDir()
	harness.WritePublic(t, filepath.Join(dir, "Events.cs"), eventsStartup)
	harness.MustRun(t, "testdata/aspnet/build", dir)

	t.Parallel()
	p := recipeProgram{file: filepath.Join(dir, "out", "aspnet.dll"), command: func(file, port string) []string {
		return []string{
			"/usr/bin/env", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1", dotnet, file,
			"--urls", "http://127.0.0.1:" + port, "--environment", "Development", // which responds with the exception
		}
	}}
	r, token := p.start(t, keylessNode(t).URL), tokenOf("ann")
	const want = "do not call Success() in OnTokenValidated"
	if body := r.expect("with Success", "/me?success", token, nil, 500); !strings.Contains(body, want) {
		t.Errorf("with Success, POST /me = %.200s, want %q in it", body, want)
	}

	r.expect("without Success", "/me", token, nil, 200)
	r.expect("without Success", "/logout", token, nil, 204)
	r.expect("after its logout", "/me", token, nil, 401)
}
