<?php

namespace App\Security;

use Psr\Log\LoggerInterface;
use Symfony\Component\EventDispatcher\Attribute\AsEventListener;
use Symfony\Component\HttpKernel\Exception\ServiceUnavailableHttpException;
use Symfony\Component\Security\Core\Authentication\Token\Storage\TokenStorageInterface;
use Symfony\Component\Security\Core\Exception\CustomUserMessageAuthenticationException;
use Symfony\Component\Security\Http\Event\AuthenticationTokenCreatedEvent;
use Symfony\Contracts\HttpClient\Exception\ExceptionInterface;
use Symfony\Contracts\HttpClient\HttpClientInterface;

/** Checks and revokes the JWTs that the firewall has verified. Copy this file to src/Security/. */
#[AsEventListener(event: AuthenticationTokenCreatedEvent::class, method: 'check')]
final class Revokd
{
    /** Lexik's user_id_claim. If it were not named, revokd would prefer a claim such as id where a token has one. */
    private const USER_CLAIM = 'username';

    public function __construct(
        private HttpClientInterface $http,
        private TokenStorageInterface $storage,
        private LoggerInterface $logger,
    ) {
    }

    public function check(AuthenticationTokenCreatedEvent $event): void
    {
        // Lexik's authenticator puts the verified JWT here. A login with a password has none.
        $jwt = $event->getPassport()->getAttribute('token');
        if ($jwt === null) {
            return;
        }

        [$status, $answer] = $this->call('Check', ['token' => $jwt]);
        $result = $answer['unknownCause'] ?? $answer['verdict'] ?? '';
        if ($status === 400 || $result === 'VERDICT_REVOKED' || $result === 'expired') {
            $this->logger->info('revokd: ' . ($answer['message'] ?? $result));
            throw new CustomUserMessageAuthenticationException('The token is no longer valid.');
        }
        if ($result !== 'VERDICT_ACTIVE') {
            throw new ServiceUnavailableHttpException(null, 'revokd cannot tell: ' . json_encode($answer));
        }
        $event->getAuthenticatedToken()->setAttribute('revokd_jwt', $jwt);
    }

    /**
     * Logs out the caller. It throws if check() has not accepted a JWT in this request.
     *
     * @param 'SESSION'|'EVERYWHERE'|'OTHER_DEVICES' $scope
     * @param bool $wait whether to take up to a second, so that a new login works
     */
    public function logout(string $scope = 'SESSION', bool $wait = true): void
    {
        $jwt = $this->storage->getToken()?->getAttribute('revokd_jwt') ?? throw new \LogicException('No login.');
        $this->write(['token' => $jwt, 'scope' => "LOGOUT_SCOPE_$scope", 'noWait' => !$wait]);
    }

    /** Revokes all tokens of a user who need not be logged in. */
    public function logoutUser(string $identifier, bool $wait = true): void
    {
        $this->write(['who' => ['user' => $identifier], 'scope' => 'LOGOUT_SCOPE_EVERYWHERE', 'noWait' => !$wait]);
    }

    /** Logs the caller out everywhere, before and after $save, which must commit the new password. */
    public function changePassword(callable $save): void
    {
        $this->logoutAround($save, fn (bool $wait) => $this->logout('EVERYWHERE', $wait));
    }

    /**
     * Is changePassword() for users who need not be logged in. It waits only once.
     *
     * @param string[] $identifiers
     */
    public function resetPasswords(array $identifiers, callable $save): void
    {
        $this->logoutAround($save, function (bool $wait) use ($identifiers): void {
            foreach ($identifiers as $key => $identifier) {
                $this->logoutUser($identifier, $wait && $key === array_key_last($identifiers));
            }
        });
    }

    private function logoutAround(callable $save, callable $logout): void
    {
        $logout(false); // if this fails, the password stays
        try {
            $save();
        } finally {
            sleep(1); // a login may still be verifying the old password
            $logout(true);
        }
    }

    /** @param array<string, mixed> $logout */
    private function write(array $logout): void
    {
        [$status, $answer] = $this->call('Logout', $logout + ['userClaim' => self::USER_CLAIM]);
        if ($status !== 200) {
            throw new ServiceUnavailableHttpException(null, 'The logout failed: ' . json_encode($answer));
        }
        foreach ($answer['notes'] ?? [] as $note) {
            $this->logger->warning("revokd: $note[message]");
        }
    }

    /**
     * @param array<string, mixed> $request
     * @return array{int, array<string, mixed>} the status and the body
     */
    private function call(string $method, array $request): array
    {
        $address = $_SERVER['REVOKD_ADDR'] ?? (getenv('REVOKD_ADDR') ?: 'http://127.0.0.1:7950');
        $url = "$address/revokd.v1.RevocationService/$method";
        $headers = ['Revokd-Verified-If-Keyless' => 'token']; // send only verified tokens
        $options = ['json' => $request, 'headers' => $headers, 'max_duration' => 10];
        try {
            $response = $this->http->request('POST', $url, $options);
            return [$response->getStatusCode(), $response->toArray(false)];
        } catch (ExceptionInterface $error) {
            throw new ServiceUnavailableHttpException(null, "revokd: {$error->getMessage()}", $error);
        }
    }
}
