using System.Text.Json.Nodes;
using Microsoft.AspNetCore.Authorization;

var app = WebApplication.Create(args);
var node = app.Configuration["RevokdNode"] ?? "http://127.0.0.1:7950";
var revokd = new HttpClient { BaseAddress = new Uri(node), Timeout = TimeSpan.FromSeconds(10) };

app.Use(async (context, next) =>
{
    // An anonymous endpoint must not see the user of a revoked token either.
    var open = context.GetEndpoint()?.Metadata.GetMetadata<IAllowAnonymous>() is not null
        && context.User.Identity?.IsAuthenticated != true;
    var status = open ? 200 : await Check(Token(context.Request));
    if (status == 200) await next(context);
    else context.Response.StatusCode = status;
});
app.MapGet("/health", () => "ok").AllowAnonymous();
app.MapGet("/me", () => "Hello");
app.MapPost("/logout", (HttpRequest r) => Logout(Token(r), "LOGOUT_SCOPE_SESSION"));
app.MapPost("/logout-everywhere", (HttpRequest r) => Logout(Token(r), "LOGOUT_SCOPE_EVERYWHERE"));
app.Run();

// The node removes "Bearer ".
static string Token(HttpRequest request) => request.Headers.Authorization.ToString();

async Task<int> Check(string token)
{
    if (token == "") return 401;
    var (status, body) = await Call("Check", new { token });
    return (status, (string?)body?["verdict"], (string?)body?["unknownCause"]) switch
    {
        (200, "VERDICT_ACTIVE", _) => 200,
        (200, "VERDICT_REVOKED", _) or (200, _, "expired") or (400, _, _) => 401,
        _ => 503,
    };
}

async Task<IResult> Logout(string token, string scope)
{
    var (status, body) = await Call("Logout", new { token, scope });
    if (status == 200) return Results.NoContent();
    app.Logger.LogError("The logout failed: {Message}", (string?)body?["message"]);
    return Results.StatusCode(503);
}

async Task<(int, JsonObject?)> Call(string method, object request)
{
    try
    {
        using var response = await revokd.PostAsJsonAsync($"/revokd.v1.RevocationService/{method}", request);
        return ((int)response.StatusCode, await response.Content.ReadFromJsonAsync<JsonObject>());
    }
    catch (Exception e) when (e is HttpRequestException or TaskCanceledException or System.Text.Json.JsonException)
    {
        app.Logger.LogError("revokd is unavailable: {Message}", e.Message);
        return (503, null);
    }
}
