<?php
// An application with Laravel's jwt-auth, without the rest of Laravel, whose logouts count: it asks revokd.

declare(strict_types=1);

use Tymon\JWTAuth\Contracts\JWTSubject;
use Tymon\JWTAuth\Exceptions\JWTException;
use Tymon\JWTAuth\Facades\JWTAuth;

/** Stands for your model, and users.json for its table. */
final class User implements JWTSubject
{
    public function __construct(public int $id) {}

    public function getJWTIdentifier(): int
    {
        return $this->id;
    }

    public function getJWTCustomClaims(): array
    {
        return [];
    }
}

function users(): array
{
    return json_decode((string) @file_get_contents('users.json'), true)
        ?? [1 => ['name' => 'ann', 'password' => 'tulip'], 2 => ['name' => 'bob', 'password' => 'daisy']];
}

$users = users();
$input = (array) json_decode(file_get_contents('php://input'), true) + ['name' => '', 'password' => ''];

function answer(int $status, array $body): never
{
    http_response_code($status);
    header('Content-Type: application/json');
    exit(json_encode((object) $body));
}

// What revokd adds begins here.

const RENEWABLE = 14 * 86400; // seconds for which a token can be renewed: refresh_ttl in config/jwt.php

function revokd(string $method, array $question): array
{
    $url = (getenv('REVOKD_ADDR') ?: 'http://127.0.0.1:7950') . "/revokd.v1.RevocationService/$method";
    $answer = @file_get_contents($url, false, stream_context_create(['http' => [
        'method' => 'POST',
        'header' => 'Content-Type: application/json',
        'content' => json_encode($question),
        'timeout' => 5,
        'ignore_errors' => true,
    ]]));
    $status = explode(' ', $http_response_header[0] ?? '')[1] ?? '';
    if ($status === '400') { // a final refusal; for a check, the token is invalid or has expired
        answer($method === 'Check' ? 401 : 400, ['error' => $answer]);
    }
    if ($status !== '200') {
        answer(503, ['error' => $answer ?: 'revokd does not answer']);
    }
    return json_decode($answer, true);
}

/** Goes on if the token that jwt-auth has verified still counts. */
function check(string $freshness = 'FRESHNESS_QUORUM'): void
{
    $claims = json_decode(base64_decode(strtr(explode('.', (string) JWTAuth::getToken())[1], '-_', '+/')), true);
    unset($claims['exp']); // an expired token can be renewed
    $question = ['claims' => $claims, 'keyId' => '', 'freshness' => $freshness];
    ['verdict' => $verdict, 'unknownCause' => $cause] = revokd('Check', $question) + ['unknownCause' => ''];
    if ($verdict !== 'VERDICT_ACTIVE') {
        answer($verdict === 'VERDICT_REVOKED' || $cause === 'expired' ? 401 : 503, ['error' => $verdict]);
    }
}

/** The user who asks. In Laravel, call check() in a middleware behind auth:api. */
function user(): int
{
    $id = JWTAuth::parseToken()->getPayload()->get('sub');
    check();
    return $id;
}

/** Revokes the token of the request. Logout would do so only until its exp, but jwt-auth renews expired tokens. */
function end_token(): void
{
    $token = (string) JWTAuth::parseToken()->getToken();
    revokd('Revoke', ['token' => $token, 'expiresAt' => date(DATE_RFC3339, time() + RENEWABLE)]);
}

/** Revokes all tokens of the user who asks. With $wait it returns when a new login works. */
function logout_everywhere(bool $wait = true): void
{
    revokd('Logout', ['token' => (string) JWTAuth::getToken(), 'scope' => 'LOGOUT_SCOPE_EVERYWHERE', 'noWait' => !$wait]);
}

try {
    switch ($_SERVER['REQUEST_METHOD'] . ' ' . strtok($_SERVER['REQUEST_URI'], '?')) {
        case 'POST /logout':
            end_token();
            answer(200, []);

        case 'POST /logout-everywhere':
            user();
            logout_everywhere();
            answer(200, []);

        case 'POST /password':
            $id = user();
            $users[$id]['password'] = $input['password'] ?: answer(400, ['error' => 'there is no password']);
            logout_everywhere(wait: false); // first: if this fails, the password has not changed
            file_put_contents('users.json', json_encode($users)) ?: answer(500, ['error' => 'the password is not saved']);
            sleep(1); // a login may still be verifying the old password
            logout_everywhere(); // again: for logins with the old password meanwhile
            // Renewed tokens keep their iat, so this session needs a new one.
            answer(200, ['access' => JWTAuth::fromUser(new User($id))]);

        case 'DELETE /me':
            $id = user();
            revokd('Block', ['who' => ['user' => $id]]);
            unset($users[$id]);
            file_put_contents('users.json', json_encode($users));
            answer(200, []);

        case 'POST /refresh':
            $token = JWTAuth::parseToken()->refresh();
            check('FRESHNESS_NOW'); // the new token must not outlive a logout that this node has missed
            end_token();
            answer(200, ['access' => $token]);

        // The rest is as it was, but for user(), and the login's second read of the password.

        case 'POST /login':
            foreach ($users as $id => $user) {
                if ($user['name'] === $input['name'] && $user['password'] === $input['password']) {
                    $token = JWTAuth::fromUser(new User($id));
                    if ((users()[$id]['password'] ?? null) === $user['password']) { // unless it has just changed
                        answer(200, ['access' => $token]);
                    }
                }
            }
            answer(401, ['error' => 'wrong name or password']);

        case 'GET /me':
            answer(200, ['user' => user()]);
    }
    answer(404, []);
} catch (JWTException $error) {
    answer(401, ['error' => $error->getMessage()]);
}
