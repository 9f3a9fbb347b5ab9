<?php
// Calls RevokdStorage as the Blacklist of tymon/jwt-auth 2.1 does. Debian has no package of that.

namespace Tymon\JWTAuth\Contracts\Providers {
    interface Storage {}
}

namespace Symfony\Component\HttpKernel\Exception {
    class ServiceUnavailableHttpException extends \Exception
    {
        public function __construct(int $retryAfter, string $message, \Throwable $previous)
        {
            parent::__construct($message, 0, $previous);
        }
    }
}

namespace {
    require getenv('APP');

    $storage = new App\RevokdStorage();
    $payload = explode('.', $_SERVER['HTTP_AUTHORIZATION'])[1];
    $jti = json_decode(base64_decode(strtr($payload, '-_', '+/')))->jti;
    try {
        if ($storage->get($jti) === 'forever') {
            http_response_code(401);
        } elseif ($_SERVER['REQUEST_URI'] === '/logout') {
            $storage->add($jti, ['valid_until' => time()], -20160.5);
        } elseif ($_SERVER['REQUEST_URI'] === '/forever') {
            $storage->forever($jti, 'forever');
        }
    } catch (Symfony\Component\HttpKernel\Exception\ServiceUnavailableHttpException) {
        http_response_code(503);
    }
}
