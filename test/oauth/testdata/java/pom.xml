<!-- The libraries of TestOAuthPrograms. As extensions, "mvn validate" fetches them without any plugin. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>test</groupId>
  <artifactId>oauth-client</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <build>
    <extensions>
      <extension><groupId>com.nimbusds</groupId><artifactId>oauth2-oidc-sdk</artifactId><version>11.23.1</version></extension>
      <extension><groupId>org.springframework.security</groupId><artifactId>spring-security-oauth2-resource-server</artifactId><version>6.4.5</version></extension>
      <extension><groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-databind</artifactId><version>2.18.3</version></extension>
    </extensions>
  </build>
</project>
