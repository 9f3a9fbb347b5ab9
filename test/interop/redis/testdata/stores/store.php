<?php
// A denylist in the cache of Symfony, with igbinary or with serialize. stores_test.go explains the lines.
require '/usr/share/php/Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Marshaller\DefaultMarshaller;

while ($line = fgets(STDIN)) {
    [$port, $list, $id, $seconds, $value] = explode(' ', trim($line)) + [3 => null, 4 => null];
    $redis = RedisAdapter::createConnection("redis://127.0.0.1:$port");
    $cache = new RedisAdapter($redis, $argv[1], 0, new DefaultMarshaller($argv[1] === 'igbinary'));
    $item = $cache->getItem("{$list}_$id");
    if ($value) {
        $cache->save($item->set(json_decode($value))->expiresAfter((int) $seconds));
        echo "done\n";
    } else {
        echo $item->isHit() ? json_encode($item->get()) : 'none', "\n";
    }
}
