<?php

require __DIR__ . '/revokd.php';

$token = $_SERVER['HTTP_AUTHORIZATION'] ?? '';
try {
    if ($token === '' || revokd('REVOKD.CHECK', $token)['verdict'] !== 'active') {
        http_response_code(401);
        exit;
    }
    match ("$_SERVER[REQUEST_METHOD] $_SERVER[REQUEST_URI]") {
        'POST /logout' => revokd('REVOKD.REVOKE', 'TOKEN', $token, 'LOGOUT', 'SESSION'),
        'POST /logout-everywhere' => revokd('REVOKD.REVOKE', 'TOKEN', $token, 'LOGOUT', 'EVERYWHERE'),
        'POST /logout-other-devices' => revokd('REVOKD.REVOKE', 'TOKEN', $token, 'LOGOUT', 'OTHER-DEVICES'),
        default => print 'Hello',
    };
} catch (RedisException $error) {
    error_log("revokd: {$error->getMessage()}");
    http_response_code(503);
}
