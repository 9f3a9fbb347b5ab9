<?php

namespace App;

use App\Controller\AccountController;
use App\Entity\User;
use App\Repository\UserRepository;
use App\Security\Revokd;
use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Bundle\SecurityBundle\SecurityBundle;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpFoundation\{JsonResponse, Response};
use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;
use Symfony\Component\Security\Http\Attribute\CurrentUser;

final class Kernel extends \Symfony\Component\HttpKernel\Kernel
{
    use MicroKernelTrait;

    public function registerBundles(): iterable
    {
        return [new FrameworkBundle(), new SecurityBundle()];
    }

    /** Keeps the cache out of the checkout. */
    public function getProjectDir(): string
    {
        return getenv('HOME');
    }

    public function login(#[CurrentUser] User $user): Response
    {
        return new JsonResponse(['token' => JwtAuthenticator::issue($user)]);
    }

    public function me(#[CurrentUser] User $user): Response
    {
        return new JsonResponse(['name' => $user->getUserIdentifier()]);
    }

    public function reset(Revokd $revokd, UserRepository $users): Response
    {
        $save = fn () => $users->upgradePassword($users->loadUserByIdentifier('ann'), 'tulip');
        $revokd->resetPasswords(['cy', 'ann'], $save);
        return new Response(status: 204);
    }

    protected function configureContainer(ContainerConfigurator $container): void
    {
        $container->extension('framework', ['secret' => 'unused', 'http_client' => ['enabled' => true]]);
        $container->extension('security', [
            'enable_authenticator_manager' => true,
            'password_hashers' => [User::class => 'plaintext'],
            'providers' => ['users' => ['id' => UserRepository::class]],
            'firewalls' => ['api' => [
                'stateless' => true,
                'json_login' => ['check_path' => '/login'],
                'custom_authenticators' => [JwtAuthenticator::class],
            ]],
            'access_control' => [['path' => '^/(me|logout|password)', 'roles' => 'ROLE_USER']],
        ]);

        $services = $container->services()->defaults()->autowire()->autoconfigure();
        foreach ([Revokd::class, AccountController::class, UserRepository::class, JwtAuthenticator::class] as $class) {
            $services->set($class);
        }
    }

    protected function configureRoutes(RoutingConfigurator $routes): void
    {
        $routes->import(AccountController::class, 'annotation');
        foreach (['login', 'me', 'reset'] as $name) {
            $routes->add($name, "/$name")->controller([$this, $name]);
        }
    }
}
