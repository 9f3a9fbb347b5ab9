using System.Text.Json;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.SignalR;

/// <summary>Checks and revokes the tokens that AddJwtBearer has verified.</summary>
public sealed class Revokd(IConfiguration configuration, ILogger<Revokd> logger) : IHubFilter
{
    static readonly TimeSpan HubCheckInterval = TimeSpan.FromSeconds(5);
    static readonly object TokenKey = new();

    readonly HttpClient http = new()
    {
        BaseAddress = new Uri(configuration["REVOKD_ADDR"] ?? configuration["RevokdNode"] ?? "http://127.0.0.1:7950"),
        Timeout = TimeSpan.FromSeconds(10),
        DefaultRequestHeaders = { { "Revokd-Verified-If-Keyless", "token" } }, // send only verified tokens
    };

    /// <summary>Responds with 401 to a revoked token of this scheme, and with 503 if revokd cannot tell.</summary>
    public Func<HttpContext, RequestDelegate, Task> Middleware(string scheme) => async (context, next) =>
    {
        // context.User would miss the token where the default scheme is another one, such as a cookie.
        var login = await context.AuthenticateAsync(scheme);
        if (login.Succeeded)
        {
            var token = login.Properties.GetTokenValue("access_token")
                ?? throw new InvalidOperationException($"{scheme} has not saved its token. Set SaveToken to true in "
                    + "its options, and do not call Success() in OnTokenValidated or OnMessageReceived.");
            var status = await Check(token);
            if (status != 200)
            {
                context.Response.StatusCode = status;
                return;
            }
            context.Items[TokenKey] = token;
        }
        await next(context);
    };

    /// <summary>Logs out the caller, and returns 204 if that has succeeded.</summary>
    /// <param name="request">A request that has passed the middleware.</param>
    /// <param name="scope">SESSION, EVERYWHERE or OTHER_DEVICES.</param>
    public async Task<IResult> Logout(HttpRequest request, string scope = "SESSION")
    {
        if (request.HttpContext.Items[TokenKey] is not string token) return Results.Unauthorized();

        var (status, answer) = await Call("Logout", new { token, scope = $"LOGOUT_SCOPE_{scope}" });
        foreach (var note in answer?.Notes ?? []) logger.LogWarning("revokd: {Note}", note.Message);
        return Results.StatusCode(status == 200 ? 204 : 503);
    }

    /// <summary>Closes a SignalR connection once its token is no longer active.</summary>
    public Task OnConnectedAsync(HubLifetimeContext context, Func<HubLifetimeContext, Task> next)
    {
        if (context.Context.GetHttpContext()?.Items[TokenKey] is string token) _ = Watch(context.Context, token);
        return next(context);
    }

    async Task Watch(HubCallerContext connection, string token)
    {
        try
        {
            do await Task.Delay(HubCheckInterval, connection.ConnectionAborted);
            while (await Check(token) == 200);
        }
        finally
        {
            connection.Abort(); // also after an exception, so that no connection goes on unwatched
        }
    }

    async Task<int> Check(string token) => await Call("Check", new { token }) switch
    {
        (200, { Verdict: "VERDICT_ACTIVE" }) => 200,
        (200, { Verdict: "VERDICT_REVOKED" } or { UnknownCause: "expired" }) or (400, _) => 401,
        _ => 503,
    };

    async Task<(int Status, Answer? Answer)> Call(string method, object request)
    {
        try
        {
            // PostAsJsonAsync would send a chunked body, which misses the node's fast path.
            using var body = new StringContent(JsonSerializer.Serialize(request), null, "application/json");
            using var response = await http.PostAsync($"/revokd.v1.RevocationService/{method}", body);
            var answer = await response.Content.ReadFromJsonAsync<Answer>();

            var problem = answer?.Message ?? answer?.Hint ?? answer?.UnknownCause;
            if (problem is not null) logger.LogWarning("revokd: {Method}: {Problem}", method, problem);
            return ((int)response.StatusCode, answer);
        }
        catch (Exception e) when (e is HttpRequestException or TaskCanceledException or JsonException)
        {
            logger.LogError("revokd is unavailable: {Message}", e.Message);
            return (503, null);
        }
    }

    sealed record Answer(string? Verdict, string? UnknownCause, string? Hint, string? Message, Note[]? Notes);

    sealed record Note(string Message);
}
