<?php
// A denylist as applications keep it in Redis, with phpredis.

function same($have, $want): void
{
    if ($have !== $want) {
        throw new Exception(var_export($have, true) . ' instead of ' . var_export($want, true));
    }
}

function token(): string
{
    $hex = bin2hex(random_bytes(16));
    return 'blacklist:' . preg_replace('/^(.{8})(.{4})(.{4})(.{4})/', '$1-$2-$3-$4-', $hex);
}

$denylist = new Redis();
$denylist->connect('127.0.0.1', (int) getenv('PORT'));
$one = token();
$many = array_map('token', range(1, 100));
same($denylist->get($one), false);
same($denylist->exists($one), 0);
same($denylist->setex($one, 3600, 'revoked'), true);
same($denylist->get($one), 'revoked');
same($denylist->exists($one), 1);
same($denylist->set($one, 'revoked', ['nx', 'ex' => 60]), false);

$pipeline = $denylist->pipeline();
foreach ($many as $key) {
    $pipeline->setex($key, 60, 'revoked');
}
same($pipeline->exec(), array_fill(0, 100, true));
same($denylist->mget([...$many, token()]), [...array_fill(0, 100, 'revoked'), false]);
$key = token();
same($denylist->multi()->setex($key, 60, 'revoked')->exists($key)->exec(), [true, 1]);

if (getenv('TOKEN')) { // it is revokd
    same($denylist->del(token()), 0);
    // To phpredis most errors are false, which would mean "not revoked" here.
    foreach (['get', 'exists'] as $method) {
        try {
            $answer = $denylist->$method('session:ann');
        } catch (RedisException $error) {
            same(str_contains($error->getMessage(), '--redis-key'), true);
            continue;
        }
        throw new Exception("$method answers " . var_export($answer, true));
    }
    same($denylist->rawCommand('REVOKD.CHECK', getenv('TOKEN'))[1], 'active');
    $denylist->rawCommand('REVOKD.REVOKE', 'USER', getenv('USER_ID'));
    same($denylist->rawCommand('REVOKD.CHECK', getenv('TOKEN'))[1], 'revoked');
}
echo "done\n";
