// Signs with a current jjwt, which takes bytes. Each line of the input is a secret, and gets a line with a token.
// A secret that ends with = is decoded as base64, as the manual of jjwt has it.

import io.jsonwebtoken.Jwts;
import io.jsonwebtoken.io.Decoders;
import io.jsonwebtoken.security.Keys;
import java.nio.charset.StandardCharsets;
import java.util.Date;
import java.util.Scanner;

class Current {
    public static void main(String[] args) {
        Scanner in = new Scanner(System.in, "UTF-8");
        long now = Long.parseLong(args[0]);
        while (in.hasNextLine()) {
            String secret = in.nextLine();
            byte[] key = secret.endsWith("=") ? Decoders.BASE64.decode(secret) : secret.getBytes(StandardCharsets.UTF_8);
            System.out.println(Jwts.builder().subject("ann").issuedAt(new Date(now))
                .expiration(new Date(now + 3600_000)).signWith(Keys.hmacShaKeyFor(key)).compact());
        }
    }
}
