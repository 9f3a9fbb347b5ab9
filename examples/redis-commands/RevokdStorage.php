<?php

namespace App;

use Symfony\Component\HttpKernel\Exception\ServiceUnavailableHttpException;
use Tymon\JWTAuth\Contracts\Providers\Storage;

require_once __DIR__ . '/revokd.php';

/** Keeps the blacklist of jwt-auth in revokd. The keys are the jti of tokens. */
final class RevokdStorage implements Storage
{
    public function add($key, $value, $minutes): void
    {
        // With Carbon 3, the minutes can be negative and have a fraction.
        self::call('REVOKD.REVOKE', 'ID', $key, 'EX', (string) (60 * (1 + (int) abs($minutes))));
    }

    public function forever($key, $value): void
    {
        self::call('REVOKD.REVOKE', 'ID', $key, 'EX', (string) (50 * 365 * 86400)); // revokd keeps this for good
    }

    public function get($key): ?string
    {
        return self::call('REVOKD.CHECK', 'ID', $key)['verdict'] === 'active' ? null : 'forever';
    }

    public function destroy($key): bool
    {
        return false; // revocations stay
    }

    public function flush(): void
    {
        throw new \LogicException('revokd keeps its revocations');
    }

    /** A failure is no JWTException, which jwt-auth would turn into 401. */
    public static function call(string ...$command): array
    {
        try {
            return revokd(...$command);
        } catch (\RedisException $error) {
            throw new ServiceUnavailableHttpException(1, 'revokd cannot be asked', $error);
        }
    }
}
