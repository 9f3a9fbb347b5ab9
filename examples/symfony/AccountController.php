<?php

namespace App\Controller;

use App\Entity\User;
use App\Repository\UserRepository;
use App\Security\Revokd;
use Symfony\Component\HttpFoundation\{Request, Response};
use Symfony\Component\HttpKernel\Attribute\AsController;
use Symfony\Component\PasswordHasher\Hasher\UserPasswordHasherInterface;
use Symfony\Component\Routing\Annotation\Route; // Attribute\Route from Symfony 6.4 on
use Symfony\Component\Security\Http\Attribute\CurrentUser;

#[AsController]
final class AccountController
{
    #[Route('/logout', methods: ['POST'])]
    public function logout(Revokd $revokd): Response
    {
        $revokd->logout();
        return new Response(status: 204);
    }

    #[Route('/password', methods: ['POST'])]
    public function password(
        Request $request,
        #[CurrentUser] User $user,
        UserPasswordHasherInterface $hasher,
        UserRepository $users,
        Revokd $revokd,
    ): Response {
        $form = $request->toArray();
        if (empty($form['password']) || !$hasher->isPasswordValid($user, $form['current'] ?? '')) {
            return new Response(status: 403);
        }

        $hash = $hasher->hashPassword($user, $form['password']);
        $revokd->changePassword(fn () => $users->upgradePassword($user, $hash));
        return new Response(status: 204);
    }
}
