<?php
// Stands in for tymon/jwt-auth 1.x in Laravel, which Debian does not have: tokens with the claims, types and times of its defaults.
// A renewed token keeps sub and iat, and an expired one can be renewed for refresh_ttl after its iat. Then it runs the program APP.

declare(strict_types=1);

namespace Tymon\JWTAuth\Contracts {
    interface JWTSubject
    {
        public function getJWTIdentifier();

        public function getJWTCustomClaims();
    }
}

namespace Tymon\JWTAuth\Exceptions {
    class JWTException extends \Exception {}
}

namespace Tymon\JWTAuth\Facades {
    use Tymon\JWTAuth\Contracts\JWTSubject;
    use Tymon\JWTAuth\Exceptions\JWTException;

    final class JWTAuth
    {
        private const SECRET = 'super-secret'; // JWT_SECRET in .env
        private const TTL = 3600;
        private const REFRESH_TTL = 14 * 86400;

        private static self $parsed;

        private function __construct(private string $token) {}

        public static function fromUser(JWTSubject $user): string
        {
            return self::encode(['sub' => $user->getJWTIdentifier(), 'prv' => sha1($user::class)] + $user->getJWTCustomClaims());
        }

        public static function parseToken(): self
        {
            if (!preg_match('/^Bearer (\S+)$/', $_SERVER['HTTP_AUTHORIZATION'] ?? '', $match)) {
                throw new JWTException('The token could not be parsed from the request');
            }
            return self::$parsed = new self($match[1]);
        }

        public static function getToken(): string
        {
            return self::$parsed->token;
        }

        /** The claims, as an object with a get method as in the library. */
        public function getPayload(): object
        {
            $claims = $this->verified();
            if ($claims['exp'] <= time()) {
                throw new JWTException('Token has expired');
            }
            return new class ($claims) {
                public function __construct(private array $claims) {}

                public function get(string $name): mixed
                {
                    return $this->claims[$name];
                }
            };
        }

        public function refresh(): string
        {
            $claims = $this->verified();
            if ($claims['iat'] + self::REFRESH_TTL <= time()) {
                throw new JWTException('Token has expired and can no longer be refreshed');
            }
            return self::encode(['sub' => $claims['sub'], 'iat' => $claims['iat']]);
        }

        private function verified(): array
        {
            $parts = explode('.', $this->token);
            if (count($parts) !== 3 || !hash_equals(self::mac("$parts[0].$parts[1]"), $parts[2])) {
                throw new JWTException('Token Signature could not be verified.');
            }
            return json_decode(base64_decode(strtr($parts[1], '-_', '+/')), true);
        }

        private static function encode(array $claims): string
        {
            $claims += [
                'iss' => "http://$_SERVER[HTTP_HOST]$_SERVER[REQUEST_URI]", // the URL of the request
                'iat' => time(),
                'exp' => time() + self::TTL,
                'nbf' => time(),
                'jti' => bin2hex(random_bytes(8)),
            ];
            $text = self::base64('{"typ":"JWT","alg":"HS256"}') . '.' . self::base64(json_encode($claims, JSON_UNESCAPED_SLASHES));
            return "$text." . self::mac($text);
        }

        private static function mac(string $text): string
        {
            return self::base64(hash_hmac('sha256', $text, self::SECRET, true));
        }

        private static function base64(string $text): string
        {
            return rtrim(strtr(base64_encode($text), '+/', '-_'), '=');
        }
    }
}

namespace {
    require getenv('APP');
}
