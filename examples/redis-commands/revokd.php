<?php

/** Sends a command to revokd, and returns the names and values of the reply. Every failure is a RedisException. */
function revokd(string ...$command): array
{
    $redis = new Redis();
    $redis->pconnect('127.0.0.1', (int) (getenv('REVOKD_REDIS_PORT') ?: 7952), 1, 'revokd', 0, 10);
    try {
        $reply = $redis->rawCommand(...$command) ?: throw new RedisException((string) $redis->getLastError());
    } catch (RedisException $error) {
        $redis->close(); // a late reply must not reach the next request
        throw $error;
    }
    return array_column(array_chunk($reply, 2), 1, 0);
}
