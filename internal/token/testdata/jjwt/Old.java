// Signs with jjwt 0.9, which takes the secret as text. Each line of the input is a secret, and gets a line with a token.

import io.jsonwebtoken.Jwts;
import io.jsonwebtoken.SignatureAlgorithm;
import java.util.Date;
import java.util.Scanner;

class Old {
    public static void main(String[] args) {
        SignatureAlgorithm[] all = {SignatureAlgorithm.HS256, SignatureAlgorithm.HS384, SignatureAlgorithm.HS512};
        Scanner in = new Scanner(System.in, "UTF-8");
        long now = Long.parseLong(args[0]);
        for (int n = 0; in.hasNextLine(); n++) {
            System.out.println(Jwts.builder().setSubject("ann").setIssuedAt(new Date(now))
                .setExpiration(new Date(now + 3600_000)).signWith(all[n % 3], in.nextLine()).compact());
        }
    }
}
