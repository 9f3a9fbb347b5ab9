// Signs with a current jjwt, which reads the secret as base64, or else as base64url. Each line of the input is a secret,
// and gets a line with a token.

import io.jsonwebtoken.Jwts;
import io.jsonwebtoken.io.Decoders;
import io.jsonwebtoken.security.Keys;
import java.util.Date;
import java.util.Scanner;

class Base64Text {
    public static void main(String[] args) {
        Scanner in = new Scanner(System.in, "UTF-8");
        long now = Long.parseLong(args[0]);
        while (in.hasNextLine()) {
            String secret = in.nextLine();
            byte[] key = (secret.matches(".*[-_].*") ? Decoders.BASE64URL : Decoders.BASE64).decode(secret);
            System.out.println(Jwts.builder().subject("ann").issuedAt(new Date(now))
                .expiration(new Date(now + 3600_000)).signWith(Keys.hmacShaKeyFor(key)).compact());
        }
    }
}
